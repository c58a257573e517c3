package secrets

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/pki/issuer"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/schema"
)

// Config configures the secrets extension.
type Config struct {
	// Broker is the controller's own broker, as other machines reach it.
	Broker schema.Broker
	Mesh   string
	Key    []byte   // 32-byte key that encrypts the secrets stored by extensions
	Pushes []string // modules that are allowed to upload to the registry
	// Token issues a token for pulling images from any of the mesh's registries. If push is true, the token
	// also allows uploads.
	//
	// TokenKey identifies the signing key. When TokenKey changes, all tokens are reissued.
	Token    func(subject string, push bool) string
	TokenKey string
	// DeployedConfigs returns the revisions of a module's config that its nodes have. If it is nil, no change is marked as pending.
	DeployedConfigs func(ctx context.Context, q extension.Queryer, module string) ([]int, error)
	// DeployedManifests returns the digests of a module's manifests that its nodes have. It may be nil.
	DeployedManifests func(ctx context.Context, q extension.Queryer, module string) ([]string, error)
}

// Secrets generates, seals and stores secrets.
type Secrets struct {
	config Config
	host   *extension.Context
	issuer *issuer.Issuer
}

// New returns a Secrets with the given configuration.
func New(config Config) *Secrets {
	return &Secrets{config: config, issuer: issuer.New(config.Key)}
}

type secretRow struct {
	node, module, name, origin, variant string
	sealed                              schema.Sealed
	version                             int
}

func readAndLockSecret(ctx context.Context, tx pgx.Tx, node, module, name string) (secretRow, bool, error) {
	r := secretRow{node: node, module: module, name: name}
	err := tx.QueryRow(ctx, `
SELECT origin, variant, recipient, info, sealed, version FROM mesh.secrets
WHERE node = $1 AND module = $2 AND name = $3 FOR UPDATE`, node, module, name).
		Scan(&r.origin, &r.variant, &r.sealed.Recipient, &r.sealed.Info, &r.sealed.Data, &r.version)
	if errors.Is(err, pgx.ErrNoRows) {
		return r, false, nil
	}
	if err != nil {
		return r, false, fmt.Errorf("read secret %s for module %s on node %s: %w", name, module, node, err)
	}
	return r, true, nil
}

// storeSecretVersion encrypts plaintext for the recipient node and stores it as the secret's next version.
func (s *Secrets) storeSecretVersion(ctx context.Context, tx pgx.Tx, recipient recipientNode, next secretRow, plaintext []byte) error {
	next.version++
	field := "secret." + next.name
	if next.module == compose.FoundationModule {
		field = next.name
	}
	sealed, err := s.sealValue(recipient, next.module, field, next.version, plaintext)
	if err != nil {
		return err
	}
	return store.Exec(ctx, tx, "store secret "+next.name+" for module "+next.module+" on node "+next.node, `
INSERT INTO mesh.secrets (node, module, name, origin, variant, recipient, info, sealed, version)
VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $9)
ON CONFLICT (node, module, name) DO UPDATE SET origin = excluded.origin, variant = excluded.variant,
  recipient = excluded.recipient, info = excluded.info, sealed = excluded.sealed,
  version = excluded.version, made_at = excluded.made_at`,
		next.node, next.module, next.name, next.origin, next.variant, sealed.Recipient, sealed.Info, sealed.Data, next.version)
}

// Give seals and stores an externally supplied secret, replacing any existing value.
func (s *Secrets) Give(ctx context.Context, tx pgx.Tx, node, module, name string, value []byte) error {
	recipient, err := lockNodeAndReadSealingKey(ctx, tx, node)
	if err != nil {
		return err
	}
	before, _, err := readAndLockSecret(ctx, tx, node, module, name)
	if err != nil {
		return err
	}
	before.origin, before.variant = OriginGiven, ""
	return s.storeSecretVersion(ctx, tx, recipient, before, value)
}

// ensureGeneratedSecret generates a secret if it is missing or was encrypted for the node's previous key. It
// reports whether it generated one. If the secret is a key pair, its public key is stored in
// mesh.secrets.variant.
func (s *Secrets) ensureGeneratedSecret(
	ctx context.Context, tx pgx.Tx, recipient recipientNode, module, name string, declared schema.OwnSecret,
) (bool, error) {
	before, found, err := readAndLockSecret(ctx, tx, recipient.node, module, name)
	if err != nil {
		return false, err
	}
	pair := declared.KeyPair != ""
	if found && (before.origin == OriginGiven || before.sealed.Recipient == recipient.fingerprint) && pair == (before.variant != "") {
		return false, nil
	}
	value := generateSecret()
	before.origin, before.variant = OriginGenerated, ""
	if pair {
		if value, before.variant, err = generateKeyPair(); err != nil {
			return false, err
		}
	}
	return true, s.storeSecretVersion(ctx, tx, recipient, before, []byte(value))
}

// readPublicKeys returns the public key of each key-pair secret that the given modules have on any node.
//
// It skips pairs stored before their node's encryption key changed, because the node can no longer decrypt
// their private keys.
func readPublicKeys(ctx context.Context, tx pgx.Tx, modules []string) ([]compose.PublicKey, error) {
	if len(modules) == 0 {
		return nil, nil
	}
	return store.Rows(ctx, tx, pgx.RowToStructByPos[compose.PublicKey], "read the public keys of modules' key-pair secrets", `
SELECT s.node, s.module, s.name, s.variant FROM mesh.secrets s JOIN mesh.nodes n ON n.name = s.node AND n.fingerprint = s.recipient
WHERE s.module = ANY($1) AND s.variant <> '' ORDER BY s.node, s.module, s.name`, modules)
}

// ensureHostRegistryConfig returns the registry address and pull token to put in the node's declaration, or
// nil if the mesh has no registry. It issues a new token if the stored one is missing or outdated.
func (s *Secrets) ensureHostRegistryConfig(ctx context.Context, tx pgx.Tx, recipient recipientNode) (*schema.ArtifactStore, error) {
	registry, err := inventory.RegistryInUse(ctx, tx)
	if err != nil || registry == nil {
		return nil, err
	}
	before, found, err := readAndLockSecret(ctx, tx, recipient.node, compose.FoundationModule, schema.ConfigArtifactStore)
	if err != nil {
		return nil, err
	}
	if !found || before.variant != s.config.TokenKey || before.sealed.Recipient != recipient.fingerprint {
		before.origin, before.variant = OriginGenerated, s.config.TokenKey
		token, err := s.issueRegistryToken(ctx, tx, "host", recipient.node, false)
		if err != nil {
			return nil, err
		}
		if err := s.storeSecretVersion(ctx, tx, recipient, before, []byte(token)); err != nil {
			return nil, err
		}
		if before, _, err = readAndLockSecret(ctx, tx, recipient.node, compose.FoundationModule, schema.ConfigArtifactStore); err != nil {
			return nil, err
		}
	}
	server := registry.Credential()
	return &schema.ArtifactStore{URL: server.URL, Addresses: server.Addresses, CA: server.CA, Fingerprint: server.Fingerprint, Token: &before.sealed}, nil
}

// Broker returns the addresses and trust of the broker that the nodes' accounts are for.
func (s *Secrets) Broker() schema.Broker { return s.config.Broker }

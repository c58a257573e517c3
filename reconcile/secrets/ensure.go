package secrets

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/inventory"
	"github.com/mesh-control/mesh/schema"
)

// Kept is the result of [Secrets.Ensure]: the sealed secrets and credentials to put in one node's
// declaration. Stale lists other nodes whose declarations must now be recomputed, because they contain a
// credential or public key that Ensure changed.
type Kept struct {
	Secrets       []compose.Secret
	Credentials   []compose.Credential
	Grants        []compose.Grant
	PublicKeys    []compose.PublicKey // public keys of this node's modules, including those modules' keys on other nodes
	ArtifactStore *schema.ArtifactStore
	DatabaseCA    string
	Stale         []string
}

// Ensure returns all the encrypted secrets that the node's declaration needs. It generates any that are
// missing or were encrypted to an old node key. It also deletes unused credentials.
func (s *Secrets) Ensure(ctx context.Context, tx pgx.Tx, mesh compose.Mesh, node string) (Kept, error) {
	return s.EnsureAsPushed(ctx, tx, mesh, node, nil)
}

// EnsureAsPushed is like [Secrets.Ensure], but gives the listed modules the values of their shared secrets that
// were last pushed. A new replica then agrees with the running ones while a change is pending.
func (s *Secrets) EnsureAsPushed(ctx context.Context, tx pgx.Tx, mesh compose.Mesh, node string, modules []string) (Kept, error) {
	recipient, err := lockNodeAndReadSealingKey(ctx, tx, node)
	if err != nil {
		return Kept{}, err
	}
	var result Kept
	if result.ArtifactStore, err = s.ensureHostRegistryConfig(ctx, tx, recipient); err != nil {
		return result, err
	}
	if result.DatabaseCA, err = s.issuer.DatabaseCA(); err != nil {
		return result, err
	}
	adopted, err := adoptCredentials(ctx, tx, node)
	if err == nil && adopted {
		err = inventory.LoadDatabases(ctx, tx, &mesh)
	}
	if err != nil {
		return result, err
	}
	n := nodeSecrets{Secrets: s, tx: tx, recipient: recipient, asPushed: modules, stale: map[string]bool{}, usedCredentials: map[string]bool{}}
	for _, placed := range compose.Resolve(mesh, node).Modules {
		manifest, _ := mesh.Manifest(placed.Assignment)
		for _, name := range slices.Sorted(maps.Keys(manifest.Document.OwnSecrets)) {
			if err := n.ensureOwnSecret(ctx, placed.Assignment.Module, name, manifest.Document.OwnSecrets[name]); err != nil {
				return result, err
			}
		}
		if err := n.ensureCredentials(ctx, placed, manifest.Document); err != nil {
			return result, err
		}
	}
	if err := deleteUnusedCredentials(ctx, tx, node, n.usedCredentials, n.stale); err != nil {
		return result, err
	}
	delete(n.stale, node)
	result.Stale = slices.Sorted(maps.Keys(n.stale))
	if result.PublicKeys, err = readPublicKeys(ctx, tx, n.keyPairModules); err != nil {
		return result, err
	}
	err = loadSealedSecretsInto(ctx, tx, node, &result)
	for _, shared := range n.shared { // a per-node value from before the secret was shared stays stored, for rollbacks
		result.Secrets = slices.DeleteFunc(result.Secrets, func(s compose.Secret) bool { return s.Module == shared.Module && s.Name == shared.Name })
		result.Secrets = append(result.Secrets, shared)
	}
	return result, err
}

// nodeSecrets is the state of one call to [Secrets.Ensure].
type nodeSecrets struct {
	*Secrets
	tx              pgx.Tx
	recipient       recipientNode
	asPushed        []string        // see [Secrets.EnsureAsPushed]
	stale           map[string]bool // nodes to recompose
	usedCredentials map[string]bool // keyed by "module provision"
	keyPairModules  []string
	shared          []compose.Secret
}

func (n *nodeSecrets) ensureOwnSecret(ctx context.Context, module, name string, declared schema.OwnSecret) error {
	if declared.Shared {
		secret, err := n.ensureSharedSecret(ctx, module, name, declared.Given)
		if secret != nil {
			n.shared = append(n.shared, *secret)
		}
		return err
	}
	if declared.Given {
		return nil
	}
	if issue := issuerOf(module, name); issue != nil {
		return n.ensureIssuedSecret(ctx, module, name, issue)
	}
	changed, err := n.ensureGeneratedSecret(ctx, n.tx, n.recipient, module, name, declared)
	if err != nil || declared.KeyPair == "" {
		return err
	}
	n.keyPairModules = append(n.keyPairModules, module)
	if !changed {
		return nil
	}
	return inventory.HoldNodesOf(ctx, n.tx, module, n.stale)
}

func (n *nodeSecrets) ensureCredentials(ctx context.Context, placed compose.Placed, document schema.Manifest) error {
	module := placed.Assignment.Module
	for _, provision := range compose.CredentialsUsed(document) {
		binding := placed.Bindings[provision]
		usable := binding.Token || binding.Access.Database != ""
		if usable || placed.AwaitsDatabase() { // a module that is held back continues to run with its credential
			n.usedCredentials[module+" "+provision] = true
		}
		if !usable {
			continue
		}
		changed, err := n.ensureCredential(ctx, n.tx, n.recipient, module, binding)
		if err != nil {
			return err
		}
		for _, provider := range changed {
			n.stale[provider] = true
		}
	}
	return nil
}

// deleteUnusedCredentials deletes the node's credentials that are not in usedCredentials. It adds the nodes
// of their providers to nodesToRecompose.
//
// If usedCredentials is empty, pgx sends NULL instead of an empty array. Without coalesce, the query would
// then delete nothing.
func deleteUnusedCredentials(ctx context.Context, tx pgx.Tx, node string, usedCredentials, nodesToRecompose map[string]bool) error {
	rows, err := tx.Query(ctx, `
DELETE FROM mesh.credentials WHERE node = $1 AND NOT (consumer || ' ' || provision = ANY(coalesce($2::text[], '{}')))
RETURNING provider_node`, node, slices.Sorted(maps.Keys(usedCredentials)))
	if err != nil {
		return fmt.Errorf("delete unused credentials for node %s: %w", node, err)
	}
	providers, err := pgx.CollectRows(rows, pgx.RowTo[string])
	if err != nil {
		return fmt.Errorf("delete unused credentials for node %s: %w", node, err)
	}
	for _, provider := range providers {
		if provider != "" {
			nodesToRecompose[provider] = true
		}
	}
	return nil
}

func loadSealedSecretsInto(ctx context.Context, tx pgx.Tx, node string, result *Kept) error {
	rows, err := tx.Query(ctx, `
SELECT module, name, origin = 'given', recipient, info, sealed FROM mesh.secrets
WHERE node = $1 AND module <> $2 ORDER BY module, name`, node, compose.FoundationModule)
	if err != nil {
		return fmt.Errorf("read module secrets for node %s: %w", node, err)
	}
	result.Secrets, err = pgx.CollectRows(rows, func(row pgx.CollectableRow) (compose.Secret, error) {
		var s compose.Secret
		err := row.Scan(&s.Module, &s.Name, &s.Given, &s.Sealed.Recipient, &s.Sealed.Info, &s.Sealed.Data)
		return s, err
	})
	if err != nil {
		return fmt.Errorf("read module secrets for node %s: %w", node, err)
	}
	rows, err = tx.Query(ctx, `
SELECT consumer, provision, provider, provider_node, landing FROM mesh.credentials
WHERE node = $1 ORDER BY consumer, provision`, node)
	if err != nil {
		return fmt.Errorf("read credentials for the modules on node %s: %w", node, err)
	}
	result.Credentials, err = pgx.CollectRows(rows, func(row pgx.CollectableRow) (compose.Credential, error) {
		var c compose.Credential
		err := row.Scan(&c.Consumer, &c.Provision, &c.Provider, &c.ProviderNode, &c.Sealed)
		return c, err
	})
	if err != nil {
		return fmt.Errorf("read credentials for the modules on node %s: %w", node, err)
	}
	result.Grants, err = readGrants(ctx, tx, node)
	return err
}

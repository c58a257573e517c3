package secrets

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/dbcluster"
	"github.com/mesh-control/mesh/schema"
)

// Kept is the result of [Secrets.Ensure]: the sealed secrets and credentials to put in one node's
// declaration. Stale lists other nodes whose declarations must now be recomputed, because they contain a
// credential or public key that Ensure changed.
type Kept struct {
	Secrets       []compose.Secret
	Credentials   []compose.Credential
	Grants        []compose.Grant
	Config        map[string][]compose.Variable // by module
	PublicKeys    []compose.PublicKey           // public keys of this node's modules, including those modules' keys on other nodes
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
	result := Kept{Config: map[string][]compose.Variable{}}
	if result.ArtifactStore, err = s.ensureHostRegistryConfig(ctx, tx, recipient); err != nil {
		return result, err
	}
	n := nodeSecrets{Secrets: s, tx: tx, recipient: recipient, asPushed: modules, stale: map[string]bool{}, usedCredentials: map[string]bool{}}
	for _, placed := range compose.Resolve(mesh, node).Modules {
		if placed.Bindings["postgresql"].TLS && result.DatabaseCA == "" {
			if result.DatabaseCA, err = s.databaseCA(ctx, tx); err != nil {
				return result, err
			}
		}
		manifest, _ := mesh.Manifest(placed.Assignment)
		own := manifest.Document.OwnSecrets
		if placed.IsForeign() {
			own = nil // generating them could replace the other repository's values
		}
		for _, name := range slices.Sorted(maps.Keys(own)) {
			if err := n.copyPreviewsValue(ctx, mesh, placed.Assignment.Module, name, own[name]); err != nil {
				return result, err
			}
			if err := n.ensureOwnSecret(ctx, placed.Assignment.Module, name, own[name]); err != nil {
				return result, err
			}
		}
		if result.Config[placed.Assignment.Module], err = n.ensureConfig(ctx, mesh, placed.Assignment); err != nil {
			return result, err
		}
		if err := n.ensureCredentials(ctx, placed, manifest.Document); err != nil {
			return result, err
		}
	}
	var batch pgx.Batch
	n.queueDeletingUnusedCredentials(&batch)
	queueReadingSealedSecrets(&batch, node, &result)
	if err := tx.SendBatch(ctx, &batch).Close(); err != nil {
		return result, fmt.Errorf("read the secrets, credentials and grants of node %s: %w", node, err)
	}
	copies, err := n.memberGrants(ctx, mesh)
	if err != nil {
		return result, err
	}
	if result.Grants = append(result.Grants, copies...); n.stale[dbcluster.AllMembers] {
		for _, member := range mesh.ProviderNodes(dbcluster.AllMembers) {
			n.stale[member] = true
		}
	}
	delete(n.stale, dbcluster.AllMembers)
	delete(n.stale, node)
	result.Stale = slices.Sorted(maps.Keys(n.stale))
	result.PublicKeys, err = readPublicKeys(ctx, tx, n.keyPairModules)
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
		secret, err := n.ensureSharedSecret(ctx, module, name, declared)
		if err != nil {
			return err
		}
		if secret != nil {
			n.shared = append(n.shared, *secret)
		}
		return nil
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

// queueDeletingUnusedCredentials deletes the node's credentials that are not in n.usedCredentials, and marks the
// nodes of their providers as stale.
//
// If none is used, pgx sends NULL instead of an empty array. Without coalesce, the query would then delete nothing.
func (n *nodeSecrets) queueDeletingUnusedCredentials(batch *pgx.Batch) {
	batch.Queue(`
DELETE FROM mesh.credentials WHERE node = $1 AND NOT (consumer || ' ' || provision = ANY(coalesce($2::text[], '{}')))
RETURNING provider_node`, n.recipient.node, slices.Sorted(maps.Keys(n.usedCredentials))).Query(func(rows pgx.Rows) error {
		providers, err := pgx.CollectRows(rows, pgx.RowTo[string])
		if err != nil {
			return err
		}
		for _, provider := range providers {
			if provider != "" {
				n.stale[provider] = true
			}
		}
		return nil
	})
}

// queueReadingSealedSecrets reads the node's secrets, credentials and grants into result.
func queueReadingSealedSecrets(batch *pgx.Batch, node string, result *Kept) {
	batch.Queue(`
SELECT module, name, origin = 'given', recipient, info, sealed FROM mesh.secrets
WHERE node = $1 AND module <> $2 ORDER BY module, name`, node, compose.FoundationModule).Query(func(rows pgx.Rows) (err error) {
		result.Secrets, err = pgx.CollectRows(rows, func(row pgx.CollectableRow) (s compose.Secret, err error) {
			err = row.Scan(&s.Module, &s.Name, &s.Given, &s.Sealed.Recipient, &s.Sealed.Info, &s.Sealed.Data)
			return s, err
		})
		return err
	})
	batch.Queue(`
SELECT consumer, provision, provider, provider_node, landing FROM mesh.credentials
WHERE node = $1 ORDER BY consumer, provision`, node).Query(func(rows pgx.Rows) (err error) {
		result.Credentials, err = pgx.CollectRows(rows, func(row pgx.CollectableRow) (c compose.Credential, err error) {
			err = row.Scan(&c.Consumer, &c.Provision, &c.Provider, &c.ProviderNode, &c.Sealed)
			return c, err
		})
		return err
	})
	batch.Queue(grantsSQL(`= $1`), node).Query(func(rows pgx.Rows) error {
		byNode, err := collectGrants(rows)
		if err != nil {
			return err
		}
		result.Grants = byNode[node]
		return nil
	})
}

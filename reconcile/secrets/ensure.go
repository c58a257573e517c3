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
	Stale         []string
}

// Ensure returns all the encrypted secrets that the node's declaration needs. It generates any that are
// missing or were encrypted to an old node key. It also deletes unused credentials.
func (s *Secrets) Ensure(ctx context.Context, tx pgx.Tx, mesh compose.Mesh, node string) (Kept, error) {
	recipient, err := lockNodeAndReadSealingKey(ctx, tx, node)
	if err != nil {
		return Kept{}, err
	}
	var result Kept
	if result.ArtifactStore, err = s.ensureHostRegistryConfig(ctx, tx, recipient); err != nil {
		return result, err
	}
	nodesToRecompose := map[string]bool{}
	usedCredentials, keyPairModules := map[string]bool{}, map[string]bool{}
	for _, placed := range compose.Resolve(mesh, node).Modules {
		module := placed.Assignment.Module
		manifest, _ := mesh.Manifest(placed.Assignment)
		document := manifest.Document
		for _, name := range slices.Sorted(maps.Keys(document.OwnSecrets)) {
			if document.OwnSecrets[name].Given {
				continue
			}
			changed, err := s.ensureGeneratedSecret(ctx, tx, recipient, module, name, document.OwnSecrets[name])
			if err != nil {
				return result, err
			}
			if document.OwnSecrets[name].KeyPair == "" {
				continue
			}
			keyPairModules[module] = true
			if changed {
				if err := inventory.HoldNodesOf(ctx, tx, module, nodesToRecompose); err != nil {
					return result, err
				}
			}
		}
		for _, provision := range compose.CredentialsUsed(document) {
			binding, bound := placed.Bindings[provision]
			if !bound || !binding.Token && binding.Grants == "" {
				continue
			}
			usedCredentials[module+" "+provision] = true
			changed, err := s.ensureCredential(ctx, tx, recipient, module, binding)
			if err != nil {
				return result, err
			}
			for _, provider := range changed {
				nodesToRecompose[provider] = true
			}
		}
	}
	if err := deleteUnusedCredentials(ctx, tx, node, usedCredentials, nodesToRecompose); err != nil {
		return result, err
	}
	delete(nodesToRecompose, node)
	result.Stale = slices.Sorted(maps.Keys(nodesToRecompose))
	if result.PublicKeys, err = readPublicKeys(ctx, tx, slices.Sorted(maps.Keys(keyPairModules))); err != nil {
		return result, err
	}
	return result, loadSealedSecretsInto(ctx, tx, node, &result)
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
	rows, err = tx.Query(ctx, `
SELECT provider, provision, consumer, node, request FROM mesh.credentials
WHERE provider_node = $1 AND request IS NOT NULL
  AND EXISTS (SELECT FROM mesh.assignments a WHERE a.module = consumer AND a.node = credentials.node)
ORDER BY provider, consumer, node`, node)
	if err != nil {
		return fmt.Errorf("load consumer credentials for the provider modules on node %s: %w", node, err)
	}
	result.Grants, err = pgx.CollectRows(rows, func(row pgx.CollectableRow) (compose.Grant, error) {
		var g compose.Grant
		err := row.Scan(&g.Provider, &g.Provision, &g.Consumer, &g.ConsumerNode, &g.Sealed)
		return g, err
	})
	if err != nil {
		return fmt.Errorf("load the consumer credentials to deliver to provider modules on node %s: %w", node, err)
	}
	return nil
}

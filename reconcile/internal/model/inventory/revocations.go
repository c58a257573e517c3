package inventory

import (
	"context"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/protocol/revocation"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/schema"
)

// RevocationWork is the name and only key of the reconciler that sends the [TokenRevocations] to the registries.
const RevocationWork = "registry.revoke"

// RevokeTokens revokes the registry tokens that a module on a node has been issued so far.
func RevokeTokens(ctx context.Context, c *extension.Context, tx pgx.Tx, module, node string) error {
	_, err := tx.Exec(ctx, `
INSERT INTO mesh.token_revocations AS r VALUES ($1, 1, mesh.mesh_now())
ON CONFLICT (holder) DO UPDATE SET count = r.count + 1, unsent_since = coalesce(r.unsent_since, mesh.mesh_now())`, revocation.Holder(module, node))
	if err != nil {
		return fmt.Errorf("revoke the registry tokens on node %s: %w", node, err)
	}
	return c.Work.Enqueue(ctx, tx, RevocationWork, RevocationWork, time.Time{})
}

// revokeTokensOfUnassigned revokes the registry tokens of a module that has left a node, if any version of it could get one.
func revokeTokensOfUnassigned(ctx context.Context, c *extension.Context, tx pgx.Tx, module, node string) error {
	usesRegistry, err := store.Value[bool](ctx, tx, "read the requirements of module "+module,
		`SELECT EXISTS (SELECT FROM mesh.manifest_documents WHERE module = $1 AND document->'requires' @> $2)`,
		module, []map[string]string{{"name": schema.ConfigArtifactStore}})
	if err != nil {
		return err
	}
	if !usesRegistry {
		return nil
	}
	return RevokeTokens(ctx, c, tx, module, node)
}

// revokeTokensIfReplaced spares a machine that rejoins with its own sealing key, because only another key gets new tokens.
func revokeTokensIfReplaced(ctx context.Context, c *extension.Context, tx pgx.Tx, by api.NodeAddIn) error {
	replaced, err := store.Value[bool](ctx, tx, "compare the keys of rejoining node "+by.Name,
		`SELECT EXISTS (SELECT FROM mesh.nodes WHERE name = $1 AND sealing_key <> $2)`, by.Name, by.SealingKey)
	if err != nil {
		return err
	}
	if !replaced {
		return nil
	}
	return RevokeTokens(ctx, c, tx, revocation.AllModules, by.Name)
}

// TokenRevocations returns the number of revocations of the given holders, or else of all.
func TokenRevocations(ctx context.Context, q Queryer, holders ...string) (counts map[string]int, _ error) {
	return store.Value[map[string]int](ctx, q, "list the revoked registry tokens", `
SELECT coalesce(jsonb_object_agg(holder, count), '{}') FROM mesh.token_revocations WHERE $1::text[] IS NULL OR holder = ANY($1)`, holders)
}

// MarkRevocationsSent records that the registries have a result of [TokenRevocations].
func MarkRevocationsSent(ctx context.Context, tx pgx.Tx, counts map[string]int) error {
	return store.Exec(ctx, tx, "record that the registries know the revoked tokens",
		`UPDATE mesh.token_revocations SET unsent_since = NULL WHERE unsent_since IS NOT NULL AND count = ($1::jsonb->>holder)::int`, counts)
}

// UnsentRevocations returns the nodes with a token that was revoked longer ago than age, and that a registry may still accept.
func UnsentRevocations(ctx context.Context, q Queryer, age time.Duration) (nodes []string, _ error) {
	return store.Value[[]string](ctx, q, "list the revocations that the registries lack", `
SELECT array_agg(DISTINCT split_part(holder, '/', 2)) FROM mesh.token_revocations WHERE unsent_since < mesh.mesh_now() - $1::interval`, age)
}

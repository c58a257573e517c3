package inventory

import (
	"context"
	"fmt"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/schema"
)

// ModuleGrants returns the grants of all modules.
func ModuleGrants(ctx context.Context, q extension.Queryer) (grants []schema.MeshGrant, _ error) {
	return store.Value[[]schema.MeshGrant](ctx, q, "list the modules' grants",
		`SELECT jsonb_agg(e) FROM (SELECT module, name AS "grant" FROM mesh.module_grants) e`)
}

// PathRules returns the kept and discarded paths of all modules.
func PathRules(ctx context.Context, q extension.Queryer) (rules []schema.MeshPath, _ error) {
	return store.Value[[]schema.MeshPath](ctx, q, "list the kept and discarded paths",
		`SELECT jsonb_agg(e) FROM (SELECT module, container, path, keep FROM mesh.path_rules) e`)
}

// Passwords returns the route passwords that operators have set. A version changes with the password at its index.
func Passwords(ctx context.Context, q extension.Queryer) (passwords []schema.MeshPassword, versions []string, _ error) {
	err := q.QueryRow(ctx, `
SELECT jsonb_agg(jsonb_build_object('target', target, 'previews', previews, 'host', host, 'path', path, 'user', username)), array_agg(salt)
FROM mesh.operator_passwords WHERE NOT removed`).Scan(&passwords, &versions)
	if err != nil {
		return nil, nil, fmt.Errorf("list the passwords of routes: %w", err)
	}
	return passwords, versions, nil
}

// InvitedNodes returns the sorted nodes that can still join with an invitation from the operator.
func InvitedNodes(ctx context.Context, q extension.Queryer, operator string) (nodes []string, _ error) {
	return store.Value[[]string](ctx, q, "list the open invitations", `
SELECT array_agg(node ORDER BY node) FROM mesh.invitations WHERE invited_by = $1 AND broker IS NULL AND expires_at > mesh.mesh_now()`, operator)
}

// DatabaseProvisions returns, by module, the provisions for which it has a database.
func DatabaseProvisions(ctx context.Context, q extension.Queryer) (byModule map[string][]string, _ error) {
	return store.Value[map[string][]string](ctx, q, "list the modules' databases", `
SELECT jsonb_object_agg(module, provisions) FROM (SELECT module, array_agg(DISTINCT provision) provisions FROM mesh.databases GROUP BY module) d`)
}

package inventory

import (
	"context"
	"fmt"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/ports"
	"github.com/mesh-control/mesh/schema"
)

// port implements [ports.Inventory].
type port struct{}

func (p port) part() extension.Part {
	return extension.Driver[ports.Inventory]("mesh/inventory", "1", p)
}

// ModuleGrants implements [ports.Inventory].
func (port) ModuleGrants(ctx context.Context, q extension.Queryer) (grants []schema.MeshGrant, _ error) {
	return store.Value[[]schema.MeshGrant](ctx, q, "list the modules' grants",
		`SELECT jsonb_agg(e) FROM (SELECT module, name AS "grant" FROM mesh.module_grants) e`)
}

// PathRules implements [ports.Inventory].
func (port) PathRules(ctx context.Context, q extension.Queryer) (rules []schema.MeshPath, _ error) {
	return store.Value[[]schema.MeshPath](ctx, q, "list the kept and discarded paths",
		`SELECT jsonb_agg(e) FROM (SELECT module, container, path, keep FROM mesh.path_rules) e`)
}

// Passwords implements [ports.Inventory].
func (port) Passwords(ctx context.Context, q extension.Queryer) (passwords []schema.MeshPassword, versions []string, _ error) {
	err := q.QueryRow(ctx, `
SELECT jsonb_agg(jsonb_build_object('target', target, 'previews', previews, 'host', host, 'path', path, 'user', username)), array_agg(salt)
FROM mesh.operator_passwords WHERE NOT removed`).Scan(&passwords, &versions)
	if err != nil {
		return nil, nil, fmt.Errorf("list the passwords of routes: %w", err)
	}
	return passwords, versions, nil
}

// InvitedNodes implements [ports.Inventory].
func (port) InvitedNodes(ctx context.Context, q extension.Queryer, operator string) (nodes []string, _ error) {
	return store.Value[[]string](ctx, q, "list the open invitations", `
SELECT array_agg(node ORDER BY node) FROM mesh.invitations WHERE invited_by = $1 AND broker IS NULL AND expires_at > mesh.mesh_now()`, operator)
}

// DatabaseProvisions implements [ports.Inventory].
func (port) DatabaseProvisions(ctx context.Context, q extension.Queryer) (byModule map[string][]string, _ error) {
	return store.Value[map[string][]string](ctx, q, "list the modules' databases", `
SELECT jsonb_object_agg(module, provisions) FROM (SELECT module, array_agg(DISTINCT provision) provisions FROM mesh.databases GROUP BY module) d`)
}

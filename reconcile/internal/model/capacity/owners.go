package capacity

import (
	"context"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// Owner records that a module has or had a replica of a tenant on a node.
type Owner struct {
	Node    string // empty if it is unknown, or not chosen yet
	Tenant  string // empty for a replica without one
	Current bool   // the replica is assigned, or waits for a node
}

const (
	// formerOwnersSQL selects the owners whose data on a node passes to the next replica there. Any other keeps its claim.
	formerOwnersSQL = `(SELECT '' UNION SELECT tenant FROM mesh.mesh_tenant_states WHERE state = 'deleted')`
	// placedSQL selects the replicas of the scheduler and of pools.
	placedSQL = `
SELECT r.module, l.node, r.tenant FROM mesh.reservations r JOIN mesh.allocations l ON l.reservation = r.id WHERE r.ended_at IS NULL AND r.state = 'bound'
UNION SELECT a.module, a.node, p.tenant FROM mesh.assignments a JOIN mesh.pools p ON p.name = a.pool`
)

// recordOwner gives the module's data on a node to the reservation's tenant. While a tenant is being deleted, it rejects that
// tenant's new replicas, and those that would inherit its volumes.
func (r *reservation) recordOwner(ctx context.Context, tx pgx.Tx, node string) error {
	leaving, err := queryStrings(ctx, tx, `
WITH replaced AS (
  DELETE FROM mesh.module_tenants WHERE module = $1 AND node = $2 AND tenant <> $3 AND tenant IN `+formerOwnersSQL+` RETURNING tenant),
added AS (INSERT INTO mesh.module_tenants (module, node, tenant) VALUES ($1, $2, $3) ON CONFLICT DO NOTHING)
SELECT tenant FROM mesh.mesh_tenant_states
WHERE state = 'deleted' AND teardown_done_at IS NULL AND tenant IN (SELECT $3 WHERE $4 UNION SELECT tenant FROM replaced)`,
		r.Module, node, r.Wanted.Tenant, r.State != api.ReservationBound)
	if err != nil {
		return err
	}
	if len(leaving) > 0 {
		return &nodeRejection{node, "its replica of " + r.Module + " belongs to a tenant that is being deleted"}
	}
	return nil
}

// RefreshOwners records the current replicas of a module, or of all if it is empty. That covers those that an older controller
// has placed after a rollback. The caller locks the assignments.
func RefreshOwners(ctx context.Context, tx pgx.Tx, module string) error {
	return store.Exec(ctx, tx, "record the tenants of replicas", `
WITH placed AS (SELECT * FROM (`+placedSQL+`) AS replicas WHERE $1 IN ('', module)),
replaced AS (
  DELETE FROM mesh.module_tenants o USING placed p
  WHERE (o.module, o.node) = (p.module, p.node) AND o.tenant <> p.tenant AND o.tenant IN `+formerOwnersSQL+`)
INSERT INTO mesh.module_tenants (module, node, tenant) SELECT * FROM placed ON CONFLICT DO NOTHING`, module)
}

// TenantModules returns the sorted modules of which a tenant has or had a replica.
func TenantModules(ctx context.Context, tx pgx.Tx, tenant string) ([]string, error) {
	return queryStrings(ctx, tx, `SELECT DISTINCT module FROM mesh.module_tenants WHERE tenant = $1 ORDER BY 1`, tenant)
}

// Owners returns all owners of a module, including those whose replicas have yet to start.
func Owners(ctx context.Context, q extension.Queryer, module string) ([]Owner, error) {
	return store.Rows(ctx, q, pgx.RowToStructByPos[Owner], "list the tenants of "+module, `
SELECT node, tenant, false FROM mesh.module_tenants WHERE module = $1
UNION SELECT node, tenant, true FROM (`+placedSQL+`) AS replicas WHERE module = $1
UNION SELECT node, '', true FROM mesh.assignments WHERE module = $1 AND origin <> 'placer' AND pool = ''
UNION SELECT '', tenant, true FROM mesh.pools WHERE archived_at IS NULL AND policy->'modules' ? $1
UNION SELECT '', tenant, true FROM mesh.reservations WHERE module = $1 AND module <> '' AND ended_at IS NULL ORDER BY 1, 2`, module)
}

// DeletedOwner returns the deleted tenant that has left a module behind, or "" if there is none or the module has a current owner.
func DeletedOwner(ctx context.Context, q extension.Queryer, module string) (tenant string, _ error) {
	err := q.QueryRow(ctx, `
SELECT coalesce(min(tenant), '') FROM mesh.module_tenants JOIN mesh.mesh_tenant_states USING (tenant) WHERE module = $1 AND state = 'deleted'`,
		module).Scan(&tenant)
	if err != nil {
		return "", fmt.Errorf("list the deleted tenants of %s: %w", module, err)
	}
	if tenant == "" {
		return "", nil
	}
	owners, err := Owners(ctx, q, module)
	if err != nil {
		return "", err
	}
	if slices.ContainsFunc(owners, func(o Owner) bool { return o.Current }) {
		return "", nil
	}
	return tenant, nil
}

// AddOwner records another owner of a module.
func AddOwner(ctx context.Context, tx pgx.Tx, module string, owner Owner) error {
	return store.Exec(ctx, tx, "record the tenant of "+module,
		`INSERT INTO mesh.module_tenants (module, node, tenant) VALUES ($1, $2, $3) ON CONFLICT DO NOTHING`, module, owner.Node, owner.Tenant)
}

// CedeModule removes a tenant from the owners of a module, unless that would leave the module's remaining data without one.
func CedeModule(ctx context.Context, tx pgx.Tx, module, tenant string) error {
	return store.Exec(ctx, tx, "remove "+tenant+" from the tenants of "+module, `
DELETE FROM mesh.module_tenants WHERE module = $1 AND tenant = $2 AND EXISTS (SELECT FROM mesh.module_tenants WHERE module = $1 AND tenant <> $2)`,
		module, tenant)
}

// ForgetOwners keeps a later module of the same name from belonging to this one's tenants.
func ForgetOwners(ctx context.Context, tx pgx.Tx, module string) error {
	return store.Exec(ctx, tx, "delete the tenants of "+module, `DELETE FROM mesh.module_tenants WHERE module = $1`, module)
}

package capacity

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"regexp"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/access/iam"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/placement"
)

var namePattern = regexp.MustCompile(`^[a-z][a-z0-9-]{0,62}$`)

type pool struct {
	api.Pool
	hasQuota bool // the requesting tenant has a quota; set by poolForReservation
}

const poolColumns = `name, tenant, labels, class, sharing, policy, archived_at`

// scanPool scans a row that starts with poolColumns. Any further columns are scanned into extraDest.
func scanPool(row pgx.CollectableRow, extraDest ...any) (p pool, err error) {
	var archived *time.Time
	err = row.Scan(append([]any{&p.Name, &p.Tenant, &p.Where, &p.Class, &p.Sharing, &p.Policy, &archived}, extraDest...)...)
	p.Archived = zeroIfNil(archived)
	return p, err
}

func readPools(ctx context.Context, tx pgx.Tx, clause string, args ...any) ([]pool, error) {
	rows, err := tx.Query(ctx, `SELECT `+poolColumns+` FROM mesh.pools `+clause, args...)
	if err != nil {
		return nil, fmt.Errorf("read node pools: %w", err)
	}
	pools, err := pgx.CollectRows(rows, func(row pgx.CollectableRow) (pool, error) { return scanPool(row) })
	if err != nil {
		return nil, fmt.Errorf("read node pools: %w", err)
	}
	return pools, nil
}

func readPool(ctx context.Context, tx pgx.Tx, name string) (pool, error) {
	found, err := readPools(ctx, tx, `WHERE name = $1`, name)
	if err == nil && len(found) == 0 {
		err = poolNotFound(name)
	}
	if err != nil {
		return pool{}, err
	}
	return found[0], nil
}

// contains reports whether a node belongs to the pool.
func (p pool) contains(n *placement.Node) bool {
	for key, value := range p.Where {
		if n.Labels[key] != value {
			return false
		}
	}
	return p.Class == "" || slices.ContainsFunc(n.Atoms, func(a placement.Atom) bool { return a.Class == p.Class && a.Sharing == p.Sharing })
}

// filterNodes returns the nodes that belong to the pool.
func (p pool) filterNodes(all []*placement.Node) []*placement.Node {
	if len(p.Where) == 0 && p.Class == "" {
		return all
	}
	var in []*placement.Node
	for _, n := range all {
		if p.contains(n) {
			in = append(in, n)
		}
	}
	return in
}

// toAPI returns the pool with the names of its nodes filled in.
func (p pool) toAPI(all []*placement.Node) api.Pool {
	for _, n := range p.filterNodes(all) {
		p.Nodes = append(p.Nodes, n.ID)
	}
	return p.Pool
}

// Pools returns all pools with their nodes, including archived pools.
func Pools(ctx context.Context, tx pgx.Tx) ([]api.Pool, error) {
	pools, err := readPools(ctx, tx, `ORDER BY name`)
	if err != nil {
		return nil, err
	}
	nodes, err := readPoolNodes(ctx, tx, "")
	if err != nil {
		return nil, err
	}
	out := make([]api.Pool, len(pools))
	for i, p := range pools {
		out[i] = p.toAPI(nodes)
	}
	return out, nil
}

func listUnarchivedPoolNames(ctx context.Context, ext *extension.Context) (all []string, err error) {
	err = ext.Transact(ctx, func(tx pgx.Tx) (err error) {
		all, err = queryStrings(ctx, tx, `SELECT name FROM mesh.pools WHERE archived_at IS NULL ORDER BY name`)
		return err
	})
	return all, err // not "return all, ext.Transact(...)", which might read all before the callback sets it
}

func listPoolsForAuthorization(ctx context.Context, _ *extension.Context, tx pgx.Tx) ([]extension.Projected, error) {
	pools, err := readPools(ctx, tx, `ORDER BY name`)
	if err != nil {
		return nil, err
	}
	rows := make([]extension.Projected, len(pools))
	for i, p := range pools {
		rows[i] = p.toAuthorizationResource()
	}
	return rows, nil
}

func (p pool) toAuthorizationResource() extension.Projected {
	return extension.Projected{Type: "pool", ID: p.Name, Tenant: p.Tenant, Labels: p.Where}
}

func checkPool(in api.Pool) error {
	if !namePattern.MatchString(in.Name) {
		return fmt.Errorf("pool name %q must match %s", in.Name, namePattern)
	}
	if in.Class == "" && in.Sharing != "" {
		return errors.New("a pool that sets a device sharing mode must also set a device class")
	}
	if _, err := PolicyModules(in.Policy); err != nil {
		return err
	}
	return checkPrewarmPolicy(in)
}

// PutPool creates or replaces a pool. An archived pool becomes active again.
func PutPool(ctx context.Context, m *extension.MethodContext, in api.Pool) (api.Pool, error) {
	if err := checkPool(in); err != nil {
		return in, &api.Error{Code: api.CodeInvalidInput, Message: err.Error()}
	}
	before, err := readPools(ctx, m.Tx, `WHERE name = $1 FOR UPDATE`, in.Name)
	if err != nil {
		return in, err
	}
	if err := refuseModulesOfDeletedTenant(ctx, m.Tx, in); err != nil {
		return in, err
	}
	if in.Where == nil {
		in.Where = map[string]string{}
	}
	if in.Policy == nil {
		in.Policy = map[string]json.RawMessage{}
	}
	if len(before) == 0 || !poolPoliciesEqual(before[0].Policy, in.Policy) {
		readers := m.Registry.Parts(extension.KindPoolPolicy)
		for _, key := range slices.Sorted(maps.Keys(in.Policy)) {
			if key != api.PolicyPrewarmImages && key != api.PolicyModules && len(readers) == 0 {
				return in, &api.Error{
					Code: api.CodeInvalidInput, Message: "policy: unknown key " + key,
					Remedy: "use " + api.PolicyModules + " or " + api.PolicyPrewarmImages + ", or add the extension that handles this key to the controller",
				}
			}
		}
		if err := extension.CheckPoolPolicy(ctx, m.Registry, in.Policy, extension.PoolDevices{Class: in.Class, Sharing: in.Sharing}); err != nil {
			return in, err
		}
	}
	_, err = m.Tx.Exec(ctx, `
INSERT INTO mesh.pools (name, tenant, labels, class, sharing, policy) VALUES ($1, $2, $3, $4, $5, $6)
ON CONFLICT (name) DO UPDATE SET tenant = excluded.tenant, labels = excluded.labels, class = excluded.class, sharing = excluded.sharing,
  policy = excluded.policy, archived_at = NULL`, in.Name, in.Tenant, in.Where, in.Class, in.Sharing, in.Policy)
	if err != nil {
		return in, fmt.Errorf("save pool %s: %w", in.Name, err)
	}
	return propagatePoolChange(ctx, m, in.Name)
}

// poolPoliciesEqual compares two pool policies as decoded JSON. Comparing bytes would fail, because
// PostgreSQL reformats the JSON that it stores.
func poolPoliciesEqual(a, b map[string]json.RawMessage) bool {
	normalise := func(policy map[string]json.RawMessage) (out any) {
		text, _ := json.Marshal(policy)
		_ = json.Unmarshal(text, &out)
		return out
	}
	return reflect.DeepEqual(normalise(a), normalise(b))
}

// propagatePoolChange runs after a pool has changed. It updates the pool's authorisation data, recomputes
// node declarations and retries pending reservations.
func propagatePoolChange(ctx context.Context, m *extension.MethodContext, name string) (api.Pool, error) {
	updated, err := readPool(ctx, m.Tx, name)
	if err != nil {
		return updated.Pool, err
	}
	if err := m.Project(ctx, m.Tx, "capacity"); err != nil { // not m.Authz, because m may belong to another extension
		return updated.Pool, err
	}
	all, err := readPoolNodes(ctx, m.Tx, "")
	if err != nil {
		return updated.Pool, err
	}
	if err := inventory.InvalidateAll(ctx, m.Context, m.Tx); err != nil { // recompose all nodes, since some may have left the pool
		return updated.Pool, err
	}
	return updated.toAPI(all), scheduleReconcile(ctx, m.Context, m.Tx, time.Time{})
}

// authorizePoolModules requires the permission to assign modules for any change to a pool that has some, or gets some.
func authorizePoolModules(ctx context.Context, m *extension.MethodContext, name string, modules []string) error {
	current, err := readPools(ctx, m.Tx, `WHERE name = $1 AND archived_at IS NULL AND policy->'modules' <> '[]'`, name)
	if err != nil {
		return err
	}
	if len(current)+len(modules) == 0 {
		return nil
	}
	return iam.RequireAlso(ctx, m, api.AssignmentAdd.Action)
}

// ArchivePool closes a pool to new reservations, and has its modules unassigned.
func ArchivePool(ctx context.Context, m *extension.MethodContext, in api.PoolRef) (api.Pool, error) {
	if in.Name == defaultPool {
		return api.Pool{}, &api.Error{Code: api.CodeConflict, Message: "the default pool cannot be archived: reservations without a pool use it"}
	}
	if err := authorizePoolModules(ctx, m, in.Name, nil); err != nil {
		return api.Pool{}, err
	}
	if _, err := m.Tx.Exec(ctx, `UPDATE mesh.pools SET archived_at = mesh.mesh_now() WHERE name = $1 AND archived_at IS NULL`, in.Name); err != nil {
		return api.Pool{}, fmt.Errorf("archive pool %s: %w", in.Name, err)
	}
	return propagatePoolChange(ctx, m, in.Name)
}

// poolForReservation returns the requested pool. It fails if the pool is archived or belongs to another
// tenant, or if the tenant was deleted.
func poolForReservation(ctx context.Context, tx pgx.Tx, w api.Wanted) (pool, error) {
	var hasQuota, deleted bool
	rows, err := tx.Query(ctx, `
SELECT `+poolColumns+`, EXISTS (SELECT FROM mesh.quotas q WHERE q.tenant = $2),
  EXISTS (SELECT FROM mesh.mesh_tenant_states s WHERE s.tenant = $2 AND s.state = 'deleted')
FROM mesh.pools WHERE name = $1`, poolNameOrDefault(w), w.Tenant)
	if err != nil {
		return pool{}, fmt.Errorf("read pool %s: %w", poolNameOrDefault(w), err)
	}
	p, err := pgx.CollectExactlyOneRow(rows, func(row pgx.CollectableRow) (pool, error) { return scanPool(row, &hasQuota, &deleted) })
	p.hasQuota = hasQuota
	switch {
	case errors.Is(err, pgx.ErrNoRows):
		return p, poolNotFound(poolNameOrDefault(w))
	case err != nil:
		return p, fmt.Errorf("read pool %s: %w", poolNameOrDefault(w), err)
	case !p.Archived.IsZero():
		return p, &api.Error{Code: api.CodeConflict, Message: "the pool " + p.Name + " is archived and does not accept reservations", Remedy: "mesh pool ls"}
	case p.Tenant != "" && p.Tenant != w.Tenant:
		return p, &api.Error{
			Code: api.CodeForbidden, Message: "the pool " + p.Name + " belongs to the tenant " + p.Tenant,
			Remedy: "pass --tenant " + p.Tenant + ", or use another pool",
		}
	case deleted:
		return p, &api.Error{Code: api.CodeConflict, Message: "the tenant " + w.Tenant + " was deleted"}
	}
	return p, nil
}

// ReplicaPools returns the pools in which a module has replicas.
func ReplicaPools(ctx context.Context, tx pgx.Tx, module string) ([]string, error) {
	return queryStrings(ctx, tx, `SELECT DISTINCT pool FROM mesh.reservations WHERE module = $1 AND replica AND ended_at IS NULL`, module)
}

func poolNotFound(name string) error {
	return &api.Error{Code: api.CodeNotFound, Message: "pool " + name + " not found", Remedy: "mesh pool ls"}
}

package capacity

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/placement"
)

// maxPoolProblems limits what `mesh doctor` lists for one pool.
const maxPoolProblems = 10

// poolModulesSQL selects each module and node that a pool pairs. Unlike [pool.contains], it counts devices that have gone, so
// that a node whose GPU fails keeps the modules that monitor it.
const poolModulesSQL = `
SELECT min(p.name) AS pool, m.module, n.name AS node
FROM mesh.pools p, mesh.nodes n,
  jsonb_array_elements_text(CASE jsonb_typeof(p.policy->'modules') WHEN 'array' THEN p.policy->'modules' END) AS m (module)
WHERE p.archived_at IS NULL AND NOT EXISTS (SELECT FROM jsonb_each_text(p.labels) l WHERE coalesce(n.labels->>l.key, '') <> l.value)
  AND (p.class = '' OR EXISTS (SELECT FROM mesh.atoms d WHERE (d.node, d.class, d.sharing) = (n.name, p.class, p.sharing)))
GROUP BY m.module, n.name`

// poolChangesSQL selects the pending changes, of one node if $1 names it. Removals come first, because they may free a port.
// A pool takes over a dependency, but no assignment of an operator or of the scheduler.
const poolChangesSQL = `
SELECT coalesce(w.pool, a.pool), module, node, w.pool IS NOT NULL
FROM (` + poolModulesSQL + `) w FULL JOIN mesh.assignments a USING (module, node)
WHERE $1 IN ('', node) AND CASE
  WHEN w.pool IS NULL THEN a.pool <> ''
  WHEN a.origin IS NULL THEN node NOT IN (SELECT c.node FROM mesh.cordoned_nodes c)
  ELSE a.origin = 'brought' OR a.pool NOT IN ('', w.pool) END
ORDER BY 4, node, module`

// poolChange is an assignment that a pool lacks, or no longer wants.
type poolChange struct {
	Pool, Module, Node string
	Assign             bool
}

// PolicyModules returns the modules that a pool's policy assigns.
func PolicyModules(policy map[string]json.RawMessage) (modules []string, _ error) {
	list, found := policy[api.PolicyModules]
	if !found {
		return nil, nil
	}
	if err := json.Unmarshal(list, &modules); err != nil {
		return nil, fmt.Errorf("policy: %s must be a list of module names", api.PolicyModules)
	}
	for _, module := range modules {
		if !namePattern.MatchString(module) {
			return nil, fmt.Errorf("policy: module name %q must match %s", module, namePattern)
		}
	}
	return modules, nil
}

// refuseModulesOfDeletedTenant keeps an outdated mesh.json or script from starting that tenant's modules again.
func refuseModulesOfDeletedTenant(ctx context.Context, tx pgx.Tx, p api.Pool) error {
	if modules, _ := PolicyModules(p.Policy); len(modules) == 0 { // checkPool reports the error
		return nil
	}
	deleted, err := queryStrings(ctx, tx, `SELECT tenant FROM mesh.mesh_tenant_states WHERE tenant = $1 AND state = 'deleted'`, p.Tenant)
	if err != nil {
		return fmt.Errorf("read the state of tenant %s: %w", p.Tenant, err)
	}
	if len(deleted) == 0 {
		return nil
	}
	return &api.Error{
		Code: api.CodeConflict, Message: "the pool " + p.Name + " cannot have modules: its tenant " + p.Tenant + " was deleted",
		Remedy: "omit the pool, or give it another tenant",
	}
}

func readPoolChanges(ctx context.Context, q extension.Queryer, node string) ([]poolChange, error) {
	return store.Rows(ctx, q, pgx.RowToStructByPos[poolChange], "compare the pools' modules with the assignments", poolChangesSQL, node)
}

// reconcilePoolModules changes assignments, and pushes nothing. It runs under [extension.PlaceKind], for which a push waits.
func (c *Capacity) reconcilePoolModules(ctx context.Context, run *extension.Run) error {
	used, err := store.Value[bool](ctx, run.Store, "check whether a pool has modules", `
SELECT EXISTS (SELECT FROM mesh.pools WHERE policy ? 'modules' OR problems <> '{}') OR EXISTS (SELECT FROM mesh.assignments WHERE pool <> '')`)
	if err != nil {
		return err
	}
	if !used {
		return nil
	}
	changes, err := readPoolChanges(ctx, run.Store, "")
	if err != nil {
		return err
	}
	problems := map[string][]string{}
	for _, change := range changes {
		err := run.Tx(ctx, func(tx pgx.Tx) error { return c.applyPoolChange(ctx, run.Context, tx, change) })
		if err == nil {
			continue
		}
		refusal, refused := errors.AsType[*api.Error](err)
		if !refused {
			return err
		}
		if len(problems[change.Pool]) < maxPoolProblems {
			problems[change.Pool] = append(problems[change.Pool], fmt.Sprintf("cannot %s: %s", change, refusal.Message))
		}
	}
	return run.Tx(ctx, func(tx pgx.Tx) error { return storePoolProblems(ctx, run.Context, tx, problems) })
}

func (change poolChange) String() string {
	if change.Assign {
		return "assign " + change.Module + " to " + change.Node
	}
	return "unassign " + change.Module + " from " + change.Node
}

func (c *Capacity) applyPoolChange(ctx context.Context, ext *extension.Context, tx pgx.Tx, change poolChange) error {
	if err := inventory.LockAssignments(ctx, tx); err != nil {
		return err
	}
	pending, err := readPoolChanges(ctx, tx, change.Node)
	switch {
	case err != nil:
		return err
	case !slices.Contains(pending, change): // an operator has changed the pool or the assignment since
		return nil
	case !change.Assign:
		return inventory.UnassignForPool(ctx, ext, tx, change.Module, change.Node)
	}
	admission := placement.Admission{
		Identity: "capacity", IdentityKind: placement.IdentityExtension, SessionKind: placement.SessionInternal,
		Action: api.AssignmentAdd.Action, Resource: "module/" + change.Module,
	}
	if err := c.Admit(ctx, tx, change.Module, change.Node, &admission); err != nil {
		return err
	}
	if err := inventory.AssignForPool(ctx, ext, tx, change.Pool, change.Module, change.Node); err != nil {
		return err
	}
	return RefreshOwners(ctx, tx, change.Module)
}

// storePoolProblems also schedules another attempt, because nothing announces that a cause, such as a restore, has ended.
func storePoolProblems(ctx context.Context, ext *extension.Context, tx pgx.Tx, problems map[string][]string) error {
	const current = `ARRAY(SELECT jsonb_array_elements_text($1::jsonb->name))`
	if _, err := tx.Exec(ctx, `UPDATE mesh.pools SET problems = `+current+` WHERE problems <> `+current, problems); err != nil {
		return fmt.Errorf("store the problems of the pools' modules: %w", err)
	}
	if len(problems) == 0 {
		return nil
	}
	return scheduleReconcile(ctx, ext, tx, ext.Clock.Now().Truncate(time.Minute).Add(time.Minute))
}

func checkPoolModules(ctx context.Context, q extension.Queryer) (findings []api.Finding, _ error) {
	var problems []string
	err := q.QueryRow(ctx, `SELECT ARRAY(SELECT 'pool ' || name || ' ' || unnest(problems) FROM mesh.pools ORDER BY 1)`).Scan(&problems)
	for _, problem := range problems {
		findings = append(findings, api.Finding{
			Check: "pool.modules", Severity: extension.SeverityWarning, Message: problem, Fix: "remove the cause, or change the pool with mesh pool put",
		})
	}
	return findings, err
}

// RefusePoolModule fails if a pool assigns the module to the node.
func RefusePoolModule(ctx context.Context, tx pgx.Tx, module, node string) error {
	pools, err := queryStrings(ctx, tx, `SELECT pool FROM (`+poolModulesSQL+`) w WHERE module = $1 AND node = $2`, module, node)
	if err != nil {
		return fmt.Errorf("find the pools of %s: %w", module, err)
	}
	if len(pools) == 0 {
		return nil
	}
	return inventory.PoolAssignsError(pools[0], module, node)
}

// PoolsWithModule returns the open pools that assign a module.
func PoolsWithModule(ctx context.Context, tx pgx.Tx, module string) ([]string, error) {
	return queryStrings(ctx, tx, `SELECT name FROM mesh.pools WHERE archived_at IS NULL AND policy->'modules' ? $1 ORDER BY name`, module)
}

// RemoveFromPools deletes a module from each pool's modules. It locks the assignments, so that the caller sees all that a
// pool has made.
func RemoveFromPools(ctx context.Context, tx pgx.Tx, module string) error {
	_, err := tx.Exec(ctx, `
UPDATE mesh.pools SET policy = jsonb_set(policy, '{modules}', (policy->'modules') - $1::text)
WHERE policy->'modules' @> jsonb_build_array($1::text)`, module)
	if err != nil {
		return fmt.Errorf("remove %s from its pools: %w", module, err)
	}
	return inventory.LockAssignments(ctx, tx)
}

package inventory

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/moduledata"
	"github.com/mesh-control/mesh/schema"
)

// Origins record who created an assignment: an operator, the scheduler, the installer or dependency
// resolution.
const (
	OriginHand    = "hand"
	OriginPlacer  = "placer"
	OriginGenesis = "genesis"
	OriginBrought = "brought"
)

// Assignments returns all assignments, sorted by node and module.
func Assignments(ctx context.Context, q Queryer) ([]api.Assignment, error) {
	return queryAssignments(ctx, q, "true")
}

// listAssignments returns the assignments of the caller's nodes and modules. Those of a module omit their bindings
// to providers that the caller may not read.
func listAssignments(ctx context.Context, c *extension.MethodContext, _ api.None) (api.AssignmentListOut, error) {
	all, err := Assignments(ctx, c.Tx)
	if err != nil {
		return api.AssignmentListOut{}, err
	}
	all = slices.DeleteFunc(all, func(a api.Assignment) bool { return !c.Scope.Module(a.Module) && !c.Scope.Node(a.Node) })
	for _, a := range all {
		maps.DeleteFunc(a.Bindings, func(_, provider string) bool {
			module, _, _ := strings.Cut(provider, "@")
			return !c.Scope.Module(module) && !c.Scope.Node(a.Node)
		})
	}
	return api.AssignmentListOut{Assignments: all}, nil
}

// AssignmentsOf returns a node's assignments, sorted by module.
func AssignmentsOf(ctx context.Context, q Queryer, node string) ([]api.Assignment, error) {
	return queryAssignments(ctx, q, "node = $1", node)
}

// AssignmentsTo returns a module's assignments, sorted by node.
func AssignmentsTo(ctx context.Context, q Queryer, module string) ([]api.Assignment, error) {
	return queryAssignments(ctx, q, "module = $1", module)
}

func queryAssignments(ctx context.Context, q Queryer, where string, args ...any) ([]api.Assignment, error) {
	return store.Rows(ctx, q, scanAssignment, "read assignments", `
SELECT module, node, settings, bindings, origin, coalesce(pinned, ''), coalesce(rolled_back, ''), pool
FROM mesh.assignments WHERE `+where+` ORDER BY node, module`, args...)
}

func scanAssignment(row pgx.CollectableRow) (a api.Assignment, err error) {
	err = row.Scan(&a.Module, &a.Node, (*stringMap)(&a.Settings), (*stringMap)(&a.Bindings), &a.Origin, &a.At, &a.RolledBack, &a.Pool)
	return a, err
}

// stringMap scans a JSON object of strings. It spares the decoder the empty ones, which are most of those in a large mesh.
type stringMap map[string]string

// ScanBytes implements pgtype.BytesScanner.
func (m *stringMap) ScanBytes(text []byte) error {
	if *m = (stringMap{}); string(text) == "{}" {
		return nil
	}
	return json.Unmarshal(text, (*map[string]string)(m))
}

// PutAssignment creates or updates an assignment. An automatically added dependency ([OriginBrought]) never
// overwrites an existing assignment.
func PutAssignment(ctx context.Context, tx pgx.Tx, a api.Assignment) error {
	return upsertAssignment(ctx, tx, a, a.Origin != OriginBrought)
}

// ReplaceAssignment creates or overwrites an assignment, whatever its origin.
func ReplaceAssignment(ctx context.Context, tx pgx.Tx, a api.Assignment) error {
	return upsertAssignment(ctx, tx, a, true)
}

func upsertAssignment(ctx context.Context, tx pgx.Tx, a api.Assignment, overwrite bool) error {
	if a.Settings == nil {
		a.Settings = map[string]string{}
	}
	if a.Bindings == nil {
		a.Bindings = map[string]string{}
	}
	_, err := tx.Exec(ctx, `
WITH occupied AS (`+occupyHomeSQL+`)
INSERT INTO mesh.assignments (module, node, settings, bindings, origin, pinned, rolled_back, pool)
VALUES ($1, $2, $3, $4, $5, nullif($6, ''), nullif($7, ''), $9)
ON CONFLICT (node, module) DO UPDATE SET settings = excluded.settings, bindings = excluded.bindings,
  origin = excluded.origin, pinned = excluded.pinned, rolled_back = excluded.rolled_back, pool = excluded.pool
WHERE $8`, a.Module, a.Node, a.Settings, a.Bindings, a.Origin, a.At, a.RolledBack, overwrite, a.Pool)
	if pgErr := (*pgconn.PgError)(nil); errors.As(err, &pgErr) && pgErr.ConstraintName == "assignments_node_fkey" {
		return api.NoNode(a.Node) // the node was deleted concurrently
	}
	if err != nil {
		return fmt.Errorf("assign module %s to node %s: %w", a.Module, a.Node, err)
	}
	return nil
}

// LockAssignments blocks other transactions from changing assignments until tx ends. Checks of dependencies
// and claims therefore cannot miss a concurrent, uncommitted change.
func LockAssignments(ctx context.Context, tx pgx.Tx) error {
	_, err := tx.Exec(ctx, `SELECT pg_advisory_xact_lock(hashtext('mesh.assignments'))`)
	return err
}

// lockModules locks the assignments for a change to some modules, and refuses if one is being restored or moved.
func lockModules(ctx context.Context, c *extension.Context, tx pgx.Tx, modules ...string) error {
	if err := LockAssignments(ctx, tx); err != nil {
		return err
	}
	return moduledata.CheckNotHeldByOthers(ctx, tx, c.Parent.Holder, modules...)
}

// checkNoneHeld refuses a change to all of a node's assignments, and to the added ones, while one of their modules is being
// restored or moved.
func checkNoneHeld(ctx context.Context, c *extension.Context, tx pgx.Tx, node string, added ...api.Assignment) error {
	current, err := AssignmentsOf(ctx, tx, node)
	if err != nil {
		return err
	}
	var modules []string
	for _, a := range append(current, added...) {
		modules = append(modules, a.Module)
	}
	return lockModules(ctx, c, tx, modules...)
}

// AddDependencies assigns the provider modules that a node's modules require but do not have yet. It returns
// the updated mesh state (see [MeshOf]) and the new assignments. A provider that stores a module's database
// is assigned to the node that has the data.
func AddDependencies(ctx context.Context, tx pgx.Tx, node string) (mesh compose.Mesh, added []compose.Assignment, err error) {
	if mesh, err = MeshOf(ctx, tx, node); err != nil || len(missingDependencies(mesh, node)) == 0 {
		return mesh, nil, err
	}
	if err = LockAssignments(ctx, tx); err != nil {
		return mesh, nil, err
	}
	if mesh, err = MeshOf(ctx, tx, node); err != nil {
		return mesh, nil, err
	}
	added = missingDependencies(mesh, node)
	for _, a := range added {
		if err = PutAssignment(ctx, tx, api.Assignment{Module: a.Module, Node: a.Node, Origin: OriginBrought}); err != nil {
			return mesh, nil, err
		}
	}
	mesh, err = MeshOf(ctx, tx, node)
	return mesh, added, err
}

func missingDependencies(mesh compose.Mesh, node string) []compose.Assignment {
	return append(compose.Resolve(mesh, node).Brought(), mesh.AbsentProviders(node)...)
}

// removeUnusedDependencies removes automatically added assignments that no module requires any more, and
// recomposes the affected nodes. It returns the removed assignments as "module@node".
func removeUnusedDependencies(ctx context.Context, c *extension.Context, tx pgx.Tx) ([]string, error) {
	dropped := []string{}
	for {
		mesh, err := Mesh(ctx, tx)
		if err != nil {
			return nil, err
		}
		needed := map[string]bool{}
		for _, node := range mesh.Nodes {
			// The ingress stays until an operator removes it, because DNS may still point at the node.
			if mesh.IsIngress(schema.IngressModule, node.Name) {
				needed[schema.IngressModule+"@"+node.Name] = true
			}
			for _, placed := range compose.Resolve(mesh, node.Name).Modules {
				keepProvidersOfBlockedModule(mesh, placed, needed)
				for _, binding := range placed.Bindings {
					if binding.Module != placed.Assignment.Module {
						needed[binding.Module+"@"+binding.Node] = true
					}
				}
			}
		}
		if err := keepStatefulProvidersDuringMoves(ctx, c, tx, mesh, needed); err != nil {
			return nil, err
		}
		rows, err := tx.Query(ctx, `DELETE FROM mesh.assignments WHERE origin = 'brought' AND NOT (module || '@' || node = ANY($1)) RETURNING module || '@' || node`,
			slices.AppendSeq([]string{}, maps.Keys(needed)))
		if err != nil {
			return nil, fmt.Errorf("unassign dependency modules that are no longer needed: %w", err)
		}
		removed, err := pgx.CollectRows(rows, pgx.RowTo[string])
		if err != nil || len(removed) == 0 {
			return dropped, err
		}
		dropped = append(dropped, removed...)
		for _, name := range removed {
			module, node, _ := strings.Cut(name, "@")
			if err := revokeTokensOfUnassigned(ctx, c, tx, module, node); err != nil {
				return dropped, err
			}
			if err := scheduleRecomposeOfAffectedNodes(ctx, c, tx, node, module); err != nil {
				return dropped, err
			}
		}
	}
}

// MergeSettings adds or overwrites the given settings in an assignment, if the assignment exists. The caller
// is responsible for recomposing the node's declaration afterwards.
func MergeSettings(ctx context.Context, tx pgx.Tx, node, module string, settings map[string]string) error {
	return store.Exec(ctx, tx, "update settings of module "+module,
		`UPDATE mesh.assignments SET settings = settings || $3 WHERE node = $1 AND module = $2`, node, module, settings)
}

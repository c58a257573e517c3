package inventory

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// Origins of an assignment.
const (
	OriginHand    = "hand"
	OriginPlacer  = "placer"
	OriginGenesis = "genesis"
	OriginBrought = "brought"
)

// Assignments reads every assignment, by node and module.
func Assignments(ctx context.Context, q Queryer) ([]api.Assignment, error) {
	return assignments(ctx, q, "true")
}

// AssignmentsOf reads what is assigned to one node, by module.
func AssignmentsOf(ctx context.Context, q Queryer, node string) ([]api.Assignment, error) {
	return assignments(ctx, q, "node = $1", node)
}

// AssignmentsTo reads where one module is assigned, by node.
func AssignmentsTo(ctx context.Context, q Queryer, module string) ([]api.Assignment, error) {
	return assignments(ctx, q, "module = $1", module)
}

func assignments(ctx context.Context, q Queryer, which string, args ...any) ([]api.Assignment, error) {
	rows, err := q.Query(ctx, `
SELECT module, node, settings, bindings, origin, coalesce(pinned, ''), coalesce(rolled_back, '')
FROM mesh.assignments WHERE `+which+` ORDER BY node, module`, args...)
	if err != nil {
		return nil, fmt.Errorf("read assignments: %w", err)
	}
	out, err := pgx.CollectRows(rows, scanAssignment)
	if err != nil {
		return nil, fmt.Errorf("read assignments: %w", err)
	}
	return out, nil
}

func scanAssignment(row pgx.CollectableRow) (a api.Assignment, err error) {
	err = row.Scan(&a.Module, &a.Node, &a.Settings, &a.Bindings, &a.Origin, &a.At, &a.RolledBack)
	return a, err
}

// PutAssignment records an assignment. One made by hand takes the place of one brought.
func PutAssignment(ctx context.Context, tx pgx.Tx, a api.Assignment) error {
	if a.Settings == nil {
		a.Settings = map[string]string{}
	}
	if a.Bindings == nil {
		a.Bindings = map[string]string{}
	}
	_, err := tx.Exec(ctx, `
INSERT INTO mesh.assignments (module, node, settings, bindings, origin, pinned, rolled_back)
VALUES ($1, $2, $3, $4, $5, nullif($6, ''), nullif($7, ''))
ON CONFLICT (node, module) DO UPDATE SET settings = excluded.settings, bindings = excluded.bindings,
  origin = excluded.origin, pinned = excluded.pinned, rolled_back = excluded.rolled_back
WHERE excluded.origin <> 'brought'`, a.Module, a.Node, a.Settings, a.Bindings, a.Origin, a.At, a.RolledBack)
	if refused := (*pgconn.PgError)(nil); errors.As(err, &refused) && refused.ConstraintName == "assignments_node_fkey" {
		return api.NoNode(a.Node) // forgotten since somebody looked
	}
	if err != nil {
		return fmt.Errorf("assign %s to %s: %w", a.Module, a.Node, err)
	}
	return nil
}

// LockAssignments makes changes of assignments one after the other, so that closure and
// claims are decided on what the others have committed.
func LockAssignments(ctx context.Context, tx pgx.Tx) error {
	_, err := tx.Exec(ctx, `SELECT pg_advisory_xact_lock(hashtext('mesh.assignments'))`)
	return err
}

// BringAlong records what a node's assignments require and nothing provides yet, and gives it with
// [MeshOf] the node as it is then.
func BringAlong(ctx context.Context, tx pgx.Tx, node string) (mesh compose.Mesh, brought []compose.Assignment, err error) {
	if mesh, err = MeshOf(ctx, tx, node); err != nil || len(compose.Resolve(mesh, node).Brought()) == 0 {
		return mesh, nil, err
	}
	if err = LockAssignments(ctx, tx); err != nil {
		return mesh, nil, err
	}
	if mesh, err = MeshOf(ctx, tx, node); err != nil {
		return mesh, nil, err
	}
	brought = compose.Resolve(mesh, node).Brought()
	for _, a := range brought {
		if err = PutAssignment(ctx, tx, api.Assignment{Module: a.Module, Node: a.Node, Origin: OriginBrought}); err != nil {
			return mesh, nil, err
		}
	}
	mesh, err = MeshOf(ctx, tx, node)
	return mesh, brought, err
}

// dropUnneeded removes what was brought along and no requirement is bound to any more, and
// names it, as postgres@n1. Who it bears on is composed anew.
func dropUnneeded(ctx context.Context, c *extension.Context, tx pgx.Tx) ([]string, error) {
	dropped := []string{}
	for {
		mesh, err := Mesh(ctx, tx)
		if err != nil {
			return nil, err
		}
		needed := map[string]bool{}
		for _, node := range mesh.Nodes {
			for _, placed := range compose.Resolve(mesh, node.Name).Modules {
				for _, binding := range placed.Bindings {
					if binding.Module != placed.Assignment.Module {
						needed[binding.Module+"@"+binding.Node] = true
					}
				}
			}
		}
		if err := keepAwaitedProviders(ctx, tx, mesh, needed); err != nil {
			return nil, err
		}
		rows, err := tx.Query(ctx, `DELETE FROM mesh.assignments WHERE origin = 'brought' AND NOT (module || '@' || node = ANY($1)) RETURNING module || '@' || node`,
			slices.AppendSeq([]string{}, maps.Keys(needed)))
		if err != nil {
			return nil, fmt.Errorf("remove assignments nothing needs: %w", err)
		}
		removed, err := pgx.CollectRows(rows, pgx.RowTo[string])
		if err != nil || len(removed) == 0 {
			return dropped, err
		}
		dropped = append(dropped, removed...)
		for _, one := range removed {
			module, node, _ := strings.Cut(one, "@")
			if err := invalidateRound(ctx, c, tx, node, module); err != nil {
				return dropped, err
			}
		}
	}
}

package inventory

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

// RecordHomes stores the nodes on which a module has data, so that the scheduler returns it there. The caller is about to
// unassign the module everywhere.
func RecordHomes(ctx context.Context, tx pgx.Tx, module string) error {
	assignments, err := AssignmentsTo(ctx, tx, module)
	if err != nil {
		return err
	}
	for _, a := range assignments {
		isHome, err := hasDataOn(ctx, tx, module, a.Node)
		if err != nil {
			return err
		}
		if !isHome {
			continue
		}
		if _, err := tx.Exec(ctx, `INSERT INTO mesh.data_homes (module, node) VALUES ($1, $2) ON CONFLICT DO NOTHING`, module, a.Node); err != nil {
			return fmt.Errorf("record that %s has data on %s: %w", module, a.Node, err)
		}
	}
	return nil
}

// hasDataOn reports whether a stateful module can have written to a node. An assignment that was never pushed leaves nothing.
func hasDataOn(ctx context.Context, q Queryer, module, node string) (bool, error) {
	data, err := LocalData(ctx, q, module, node)
	if err != nil {
		return false, err
	}
	if len(data) == 0 {
		return false, nil
	}
	volumes, err := Volumes(ctx, q, api.VolumeListIn{Module: module, Node: node})
	if err != nil {
		return false, err
	}
	if len(volumes) > 0 {
		return true, nil
	}
	return store.Value[bool](ctx, q, "check whether "+node+" has reported "+module, `
SELECT EXISTS (SELECT FROM mesh.reports WHERE node = $2 AND (body->'inventory'->$3::text ? $1
  OR jsonb_path_exists(body, '$.resources[*].id ? (@ starts with $prefix)', jsonb_build_object('prefix', $1 || '/'))))`,
		module, node, schema.InventoryReleases)
}

// recordLastHome calls [RecordHomes] if the caller is about to remove a module's only assignment. The next deploy would
// otherwise choose any node, and start there without the data.
func recordLastHome(ctx context.Context, tx pgx.Tx, removal api.UnassignIn) error {
	assignments, err := AssignmentsTo(ctx, tx, removal.Module)
	if err != nil {
		return err
	}
	if len(assignments) != 1 || assignments[0].Node != removal.Node {
		return nil
	}
	return RecordHomes(ctx, tx, removal.Module)
}

// Homes returns the recorded nodes to which a module has not returned yet.
func Homes(ctx context.Context, q Queryer, module string) (nodes []string, err error) {
	return store.Value[[]string](ctx, q, "list the nodes that have data of "+module,
		`SELECT ARRAY(SELECT node FROM mesh.data_homes WHERE module = $1 ORDER BY node)`, module)
}

// ForgetHomes lets the scheduler choose any node for a module.
func ForgetHomes(ctx context.Context, tx pgx.Tx, module string) error {
	return store.Exec(ctx, tx, "forget the nodes that have data of "+module, `DELETE FROM mesh.data_homes WHERE module = $1`, module)
}

// occupyHomeSQL accompanies the assignment of the module $1 to the node $2, and deletes that home. If the node is none, an
// operator or a restore has chosen another place for the data, so it deletes them all.
const occupyHomeSQL = `
DELETE FROM mesh.data_homes WHERE module = $1 AND (node = $2 OR NOT EXISTS (
  SELECT FROM mesh.data_homes WHERE module = $1 AND node = $2 UNION ALL SELECT FROM mesh.assignments WHERE module = $1 AND node = $2))`

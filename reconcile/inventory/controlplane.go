package inventory

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
)

// ForgetReplacedRegistry deletes the record of a node's registry unless it is in use. Unlike unassigning, it
// does not wait for nodes to stop pulling from it, so the caller must know that another serves the same content.
func ForgetReplacedRegistry(ctx context.Context, tx pgx.Tx, node string) error {
	if _, err := tx.Exec(ctx, `DELETE FROM mesh.registries WHERE node = $1 AND NOT in_use`, node); err != nil {
		return fmt.Errorf("delete the record of the registry on node %q: %w", node, err)
	}
	return nil
}

// ReportsRunning reports whether a node is not silent, and last reported the resource (MODULE/ID) as running.
func ReportsRunning(ctx context.Context, q Queryer, node, resource string) (running bool, err error) {
	err = q.QueryRow(ctx, `
SELECT EXISTS (SELECT FROM mesh.reports WHERE node = $1 AND received_at > mesh.mesh_now() - $2::interval AND body->'resources' @> $3)`,
		node, api.SilentAfter, []map[string]string{{"id": resource, "phase": "running"}}).Scan(&running)
	if err != nil {
		return false, fmt.Errorf("read the last report of node %s: %w", node, err)
	}
	return running, nil
}

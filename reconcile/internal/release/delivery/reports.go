package delivery

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/protocol/errorrate"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/schema"
)

// RequestReports has the nodes report now, instead of at their next interval. It delivers their last declarations again, which every
// release of the host answers with a report.
func RequestReports(ctx context.Context, c *extension.Context, tx pgx.Tx, nodes []string) error {
	_, err := tx.Exec(ctx, `
UPDATE mesh.declarations SET acknowledged_at = NULL, published_at = mesh.mesh_now() WHERE (node, epoch, generation) IN (
  SELECT DISTINCT ON (node) node, epoch, generation FROM mesh.declarations WHERE node = ANY($1) ORDER BY node, epoch DESC, generation DESC)`, nodes)
	if err != nil {
		return fmt.Errorf("request the nodes' reports: %w", err)
	}
	return c.Work.EnqueueMany(ctx, tx, workDeliver, nodes)
}

// ReadTrouble returns excerpts of the reports of those nodes on which a resource is not ready or has restarted, or a module fails many
// requests. An excerpt has only those resources, and the parts of the inventory that explain them.
func ReadTrouble(ctx context.Context, q inventory.Queryer, nodes []string) (reports map[string]schema.Report, _ error) {
	sections := []string{schema.InventoryModules, schema.InventoryFaults, schema.InventoryVolumes, errorrate.InventoryKey}
	return store.Value[map[string]schema.Report](ctx, q, "read the failures that nodes have reported", `
SELECT jsonb_object_agg(node, jsonb_build_object('resources', resources, 'inventory',
  (SELECT jsonb_object_agg(key, body->'inventory'->key) FROM unnest($2::text[]) key WHERE body->'inventory' ? key)))
FROM mesh.reports,
  jsonb_path_query_array(body, '$.resources[*] ? (@.phase == "failing" || @.phase == "failed" || @.phase == "starting" || @.restarts > 0)') resources
WHERE node = ANY($1) AND (resources <> '[]' OR body @? '$.inventory.`+errorrate.InventoryKey+`.*.outage')`,
		nodes, sections)
}

package delivery

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/internal/work"
	"github.com/mesh-control/mesh/reconcile/internal/model/hostnames"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/release/plan"
)

// StoreHandovers replaces the routes of a node's desired state that another module still holds.
func StoreHandovers(ctx context.Context, tx pgx.Tx, node string, handovers []hostnames.Handover) error {
	err := work.QueueExec(ctx, tx, "delete the route handovers of node "+node, `DELETE FROM mesh.route_handovers WHERE node = $1`, node)
	if err != nil {
		return err
	}
	return work.QueueExec(ctx, tx, "store the route handovers of node "+node, `
INSERT INTO mesh.route_handovers
SELECT $1, h#>>'{Taker,Module}', h#>>'{Taker,Host}', h#>>'{Taker,Path}', h#>>'{Holder,Module}', h#>>'{Holder,Path}'
FROM jsonb_array_elements($2) h ON CONFLICT DO NOTHING`, node, handovers)
}

// readRouteMoves returns the handovers whose takers have not been pushed yet.
func readRouteMoves(ctx context.Context, q inventory.Queryer) ([]plan.AddressMove, error) {
	return store.Rows(ctx, q, scanRouteMove, "list the host names that pass to other modules", `
SELECT h.holder, h.host, h.holder_path, array_agg(DISTINCT r.node), jsonb_build_object(h.module, array_agg(DISTINCT h.node))
FROM mesh.route_handovers h JOIN mesh.routes r ON (r.module, r.host, r.path) = (h.holder, h.host, h.holder_path)
WHERE NOT EXISTS (SELECT FROM mesh.routes own WHERE (own.module, own.host, own.path) = (h.module, h.host, h.path) AND own.removed_in IS NULL)
GROUP BY 1, 2, 3, h.module ORDER BY 1, 2, 3, h.module`)
}

func scanRouteMove(row pgx.CollectableRow) (move plan.AddressMove, _ error) {
	err := row.Scan(&move.Provider, &move.Route.Host, &move.Route.Path, &move.Nodes, &move.Consumers)
	move.Route.Module = move.Provider
	return move, err
}

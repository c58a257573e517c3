package capacity

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
)

// MoveReplica moves a replica that the scheduler has placed to a given node, which must meet its requirements. The caller
// holds the assignments lock, and rolls tx back after an error.
func (c *Capacity) MoveReplica(ctx context.Context, tx pgx.Tx, module, from, to string) error {
	bound, err := scheduledModuleReservationsOnNode(ctx, tx, from)
	if err != nil {
		return err
	}
	i := slices.IndexFunc(bound, func(r reservation) bool { return r.Module == module })
	if i < 0 {
		return &api.Error{Code: api.CodeNotFound, Message: fmt.Sprintf("the scheduler has placed no replica of %s on %s", module, from)}
	}
	r, err := lockReservation(ctx, tx, api.ReservationRef{ID: bound[i].ID})
	if err != nil {
		return err
	}
	nodes, err := inventory.NodeNames(ctx, tx)
	if err != nil {
		return err
	}
	excluded := map[string]string{}
	for _, node := range nodes {
		if node != to {
			excluded[node] = "not the requested node"
		}
	}
	r.searchStarted = time.Now()
	if err := c.vacateNodes(ctx, c.ext, tx, &r); err != nil {
		return err
	}
	if err := c.placeReservation(ctx, c.ext, tx, &r, excluded); err != nil || r.State == api.ReservationBound {
		return err
	}
	return &api.Error{
		Code: api.CodeConflict, Message: fmt.Sprintf("%s does not fit on %s: %s", module, to, r.Reason), Remedy: "mesh place " + module + " --explain",
	}
}

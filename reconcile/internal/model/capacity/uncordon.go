package capacity

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
)

// PlacePending tries again to place the pending reservations, after a node was uncordoned in tx. It returns the modules that get a
// replica on that node. The caller must hold the assignments lock.
func (c *Capacity) PlacePending(ctx context.Context, tx pgx.Tx, node string) (modules []string, _ error) {
	pending, err := queryStrings(ctx, tx, `SELECT id FROM mesh.reservations WHERE state = 'pending' ORDER BY priority DESC, created_at, id`)
	if err != nil {
		return nil, err
	}
	started := time.Now()
	for _, id := range pending {
		r, err := lockReservation(ctx, tx, api.ReservationRef{ID: id})
		if err != nil {
			return nil, err
		}
		r.searchStarted = started
		err = pgx.BeginFunc(ctx, tx, func(tx pgx.Tx) error { return c.retryPlacement(ctx, c.ext, tx, &r) })
		if _, isRefusal := errors.AsType[*api.Error](err); isRefusal {
			continue // the reconciler records the reason
		}
		if err != nil {
			return nil, err
		}
		if r.State == api.ReservationBound && slices.Contains(r.nodeNames(), node) {
			modules = append(modules, r.Module)
		}
	}
	return modules, nil
}

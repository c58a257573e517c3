package capacity

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sort"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/placement"
)

// preempt places a reservation where spot reservations of a lower priority give way. They are placed again
// where they fit. Stateful modules never give way.
func (c *Capacity) preempt(ctx context.Context, host *extension.Context, tx pgx.Tx, s *search, nodes []*placement.Node) (bool, error) {
	spots, err := read(ctx, tx, `
WHERE r.ended_at IS NULL AND r.spot AND r.priority < $1 AND r.state IN ('booked', 'bound') ORDER BY r.priority, r.created_at DESC, r.id`, s.Wanted.Priority)
	if err == nil {
		spots, err = withoutStateful(ctx, tx, spots)
	}
	if err != nil || len(spots) == 0 {
		return false, err
	}
	for {
		leaving, chosen := s.giveWay(spots, nodes)
		if len(leaving) == 0 {
			return false, nil
		}
		known := len(s.refused)
		if placed, err := c.displace(ctx, host, tx, s, leaving, chosen); err != nil || placed {
			return placed, err
		}
		if len(s.refused) == known { // nobody learned why, and the same would come again
			return false, nil
		}
	}
}

// displace has reservations give way, if that gives the other its place.
func (c *Capacity) displace(ctx context.Context, host *extension.Context, tx pgx.Tx, s *search, leaving []reservation, chosen []string) (bool, error) {
	savepoint, err := tx.Begin(ctx)
	if err != nil {
		return false, fmt.Errorf("place reservation %s: %w", s.ID, err)
	}
	for _, spot := range leaving {
		r, err := holdOne(ctx, savepoint, api.ReservationRef{ID: spot.ID})
		if err == nil {
			err = c.vacate(ctx, host, savepoint, &r)
		}
		if err == nil && r.State != api.ReservationEnded {
			err = r.become(ctx, host, savepoint, api.ReservationPending, "gave way to "+s.holder())
		}
		if err != nil {
			return false, err
		}
	}
	if placed, err := c.settle(ctx, host, savepoint, s, chosen); err != nil || !placed {
		return false, errors.Join(err, savepoint.Rollback(ctx))
	}
	return true, errors.Join(look(ctx, host, savepoint, time.Time{}), savepoint.Commit(ctx))
}

// giveWay chooses nodes, and as few reservations there as will do. Who matters least comes first in spots, and goes first.
func (s *search) giveWay(spots []reservation, nodes []*placement.Node) (leaving []reservation, chosen []string) {
	without := func(leaving []reservation) []string {
		took := map[string][]reservation{}
		for _, spot := range leaving {
			for _, node := range spot.nodes() {
				took[node] = append(took[node], spot)
			}
		}
		left := slices.Clone(nodes)
		for i, node := range left {
			for _, spot := range took[node.ID] {
				left[i] = left[i].Without(spot.holder(), spot.Allocations[0].Resources) // they are the same on every node
			}
		}
		return ids(s.plan(left).Chosen)
	}
	many := sort.Search(len(spots), func(n int) bool { return len(without(spots[:n+1])) > 0 }) + 1
	if many > len(spots) {
		return nil, nil
	}
	chosen = without(spots[:many])
	for _, spot := range spots[:many] {
		if slices.ContainsFunc(spot.nodes(), func(node string) bool { return slices.Contains(chosen, node) }) {
			leaving = append(leaving, spot)
		}
	}
	for i := len(leaving) - 1; i >= 0; i-- { // who matters most may stay if he can
		if fewer := slices.Delete(slices.Clone(leaving), i, i+1); len(fewer) > 0 && slices.Equal(without(fewer), chosen) {
			leaving = fewer
		}
	}
	return leaving, chosen
}

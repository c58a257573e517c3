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

// preemptSpotReservations makes room for a reservation by evicting spot (preemptible) reservations of lower
// priority. The evicted reservations become pending and are placed again later. Stateful modules are never
// evicted.
func (c *Capacity) preemptSpotReservations(ctx context.Context, ext *extension.Context, tx pgx.Tx, s *placementAttempt, nodes []*placement.Node) (bool, error) {
	spots, err := readReservations(ctx, tx, `
WHERE r.ended_at IS NULL AND r.spot AND r.priority < $1 AND r.state IN ('booked', 'bound') ORDER BY r.priority, r.created_at DESC, r.id`,
		s.Wanted.Priority)
	if err == nil {
		spots, err = excludeStatefulReservations(ctx, tx, spots)
	}
	if err != nil || len(spots) == 0 {
		return false, err
	}
	for {
		victims, chosen := s.chooseReservationsToEvict(spots, nodes)
		if len(victims) == 0 {
			return false, nil
		}
		refusedBefore := len(s.refused)
		if placed, err := c.evictAndBook(ctx, ext, tx, s, victims, chosen); err != nil || placed {
			return placed, err
		}
		if len(s.refused) == refusedBefore { // no node was ruled out, so a retry would fail in the same way
			return false, nil
		}
	}
}

// evictAndBook evicts the given reservations and books the chosen nodes. If booking fails, the evictions are
// rolled back.
func (c *Capacity) evictAndBook(
	ctx context.Context, ext *extension.Context, tx pgx.Tx, s *placementAttempt, victims []reservation, chosen []string,
) (bool, error) {
	savepoint, err := tx.Begin(ctx)
	if err != nil {
		return false, fmt.Errorf("create database savepoint before evicting spot reservations for reservation %s: %w", s.ID, err)
	}
	for _, spot := range victims {
		r, err := lockReservation(ctx, savepoint, api.ReservationRef{ID: spot.ID})
		if err == nil {
			err = c.vacateNodes(ctx, ext, savepoint, &r)
		}
		if err == nil && r.State != api.ReservationEnded {
			err = r.transitionTo(ctx, ext, savepoint, api.ReservationPending, "preempted by "+s.holderName())
		}
		if err != nil {
			return false, err
		}
	}
	if placed, err := c.tryBookNodes(ctx, ext, savepoint, s, chosen); err != nil || !placed {
		return false, errors.Join(err, savepoint.Rollback(ctx))
	}
	return true, errors.Join(scheduleReconcile(ctx, ext, savepoint, time.Time{}), savepoint.Commit(ctx))
}

// chooseReservationsToEvict chooses nodes and a minimal set of reservations to evict from them. The candidate
// reservations must be sorted by priority, lowest first.
func (s *placementAttempt) chooseReservationsToEvict(candidates []reservation, nodes []*placement.Node) (victims []reservation, chosen []string) {
	planWithout := func(victims []reservation) []string {
		byNode := map[string][]reservation{}
		for _, spot := range victims {
			for _, node := range spot.nodeNames() {
				byNode[node] = append(byNode[node], spot)
			}
		}
		left := slices.Clone(nodes)
		for i, node := range left {
			for _, spot := range byNode[node.ID] {
				left[i] = left[i].Without(spot.holderName(), spot.Allocations[0].Resources) // a reservation holds the same amounts on each of its nodes
			}
		}
		return nodeIDs(s.chooseNodesInPool(left).Chosen)
	}
	count := sort.Search(len(candidates), func(n int) bool { return len(planWithout(candidates[:n+1])) > 0 }) + 1
	if count > len(candidates) {
		return nil, nil
	}
	chosen = planWithout(candidates[:count])
	for _, spot := range candidates[:count] {
		if slices.ContainsFunc(spot.nodeNames(), func(node string) bool { return slices.Contains(chosen, node) }) {
			victims = append(victims, spot)
		}
	}
	for i := len(victims) - 1; i >= 0; i-- { // avoid preempting a reservation if the request fits anyway; check the highest priority first
		if fewer := slices.Delete(slices.Clone(victims), i, i+1); len(fewer) > 0 && slices.Equal(planWithout(fewer), chosen) {
			victims = fewer
		}
	}
	return victims, chosen
}

package capacity

import (
	"context"
	"fmt"

	"github.com/docker/go-units"
	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/placement"
)

// BookCounts stores a module's counts and resizes its reservations, which stay on their nodes. It returns an [api.Error] if the added
// copies exceed a quota or a node. The caller must hold [inventory.LockAssignments], and roll back after an error.
func BookCounts(ctx context.Context, ext *extension.Context, tx pgx.Tx, module string, counts api.ContainerCounts) error {
	assignments, err := inventory.AssignmentsTo(ctx, tx, module)
	if err != nil {
		return err
	}
	names := []string{}
	for _, a := range assignments {
		names = append(names, a.Node)
	}
	before, err := lockNodes(ctx, tx, names)
	if err != nil {
		return err
	}
	requested := map[string]placement.Amounts{}
	for _, n := range before {
		requested[n.ID] = requestedAmounts(n)
	}
	err = storeCounts(ctx, ext, tx, module, counts, func(r reservation) error {
		needs, _, err := loadRequirements(ctx, tx, module, r.assignment.At)
		if err != nil {
			return err
		}
		return checkDemandWithinQuota(ctx, tx, r.Wanted.Tenant, demandIncrease(r.quotaDemand(needs), r.demand))
	})
	if err != nil {
		return err
	}
	after, err := readNodes(ctx, tx, names)
	if err != nil {
		return err
	}
	for _, n := range after {
		if excess := describeExcess(n.Total, requested[n.ID], requestedAmounts(n)); excess != "" {
			return &api.Error{
				Code: api.CodeBlocked, Message: fmt.Sprintf("the copies of %s do not fit on %s: its containers' limits would add up to %s", module, n.ID, excess),
				Remedy: "choose a lower count, or lower the limits; mesh capacity shows what is booked",
			}
		}
	}
	return nil
}

// RestoreCounts is [BookCounts] without its checks, for counts that the module has had before.
func RestoreCounts(ctx context.Context, ext *extension.Context, tx pgx.Tx, module string, counts api.ContainerCounts) error {
	return storeCounts(ctx, ext, tx, module, counts, func(reservation) error { return nil })
}

func storeCounts(ctx context.Context, ext *extension.Context, tx pgx.Tx, module string, counts api.ContainerCounts, check func(reservation) error) error {
	if err := inventory.SetCounts(ctx, ext, tx, module, counts); err != nil {
		return err
	}
	reservations, err := readReservations(ctx, tx, `WHERE r.module = $1 AND r.module <> '' AND r.ended_at IS NULL ORDER BY r.id FOR UPDATE`, module)
	if err != nil {
		return err
	}
	for _, r := range reservations {
		if err := check(r); err != nil {
			return err
		}
		if err := updateReservationForNewManifest(ctx, ext, tx, &r); err != nil {
			return err
		}
	}
	return nil
}

// requestedAmounts returns a node's permanent bookings without the assumed amounts, which refuse nothing.
func requestedAmounts(n *placement.Node) placement.Amounts {
	requested := n.Used
	for _, assumed := range n.Assumed {
		requested.CPU -= assumed.Amounts.CPU
		requested.Memory -= assumed.Amounts.Memory
	}
	return requested
}

// describeExcess returns "" unless an amount has grown and is above the total, so that a node that is too full can be relieved.
func describeExcess(total, before, after placement.Amounts) string {
	switch {
	case total.Memory > 0 && after.Memory > max(total.Memory, before.Memory):
		return fmt.Sprintf("%s of its %s of memory", units.BytesSize(float64(after.Memory)), units.BytesSize(float64(total.Memory)))
	case total.CPU > 0 && after.CPU > max(total.CPU, before.CPU):
		return fmt.Sprintf("%g of its %g cores", float64(after.CPU)/1000, float64(total.CPU)/1000)
	}
	return ""
}

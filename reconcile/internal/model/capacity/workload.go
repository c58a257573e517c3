package capacity

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/placement"
)

// Workload tells the scheduler's plugins and scorers what will run in a reservation that assigns no module.
type Workload struct {
	Module string   `json:"module"`
	Images []string `json:"images"`
}

// AdmitWorkload lets the scheduler's plugins reject a workload, whether or not its capacity is already reserved.
func (c *Capacity) AdmitWorkload(ctx context.Context, tx pgx.Tx, workload Workload, wanted api.Wanted, admission placement.Admission) error {
	r := reservation{Wanted: wanted, workload: &workload}
	r.setStartTime(c.ext.Clock.Now())
	return c.admitReservation(ctx, tx, &r, &admission)
}

// ReserveWorkload is like [Capacity.Reserve], but leaves the admission to [Capacity.AdmitWorkload].
func (c *Capacity) ReserveWorkload(ctx context.Context, tx pgx.Tx, workload Workload, wanted api.Wanted, by string) (api.Reservation, error) {
	if err := validateRequirements(wanted); err != nil {
		return api.Reservation{}, &api.Error{Code: api.CodeInvalidInput, Message: err.Error()}
	}
	r := reservation{Wanted: wanted, By: by, workload: &workload}
	err := c.createReservation(ctx, c.ext, tx, &r)
	return r.Reservation, err
}

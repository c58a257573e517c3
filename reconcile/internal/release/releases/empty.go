package releases

import (
	"slices"

	"github.com/mesh-control/mesh/reconcile/api"
)

// checkNotEmpty refuses a deploy that would leave its module on no node, although it has booked a replica without a start time.
func (d drafted) checkNotEmpty() error {
	if d.Kind != api.ReleaseDeploy || d.placed == nil || d.Manifest != "" {
		return nil
	}
	due := func(r api.Reservation) bool { return r.State == api.ReservationBooked && r.Wanted.From.IsZero() }
	if !slices.ContainsFunc(d.placed.Reservations, due) {
		return nil
	}
	return &api.Error{
		Code: api.CodeConflict, Message: "no replica of " + d.Module + " is assigned to a node yet; nothing was deployed", Remedy: "run the command again",
	}
}

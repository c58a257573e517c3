package machines

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/releases"
	"github.com/mesh-control/mesh/internal/hint"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

// startWaitingReplicas deploys the replicas that were waiting for a node and that the scheduler has now placed on it.
func startWaitingReplicas(ctx context.Context, a *cli.App, client *apiclient.Client, node string, waiting []api.Reservation) error {
	if len(waiting) == 0 {
		return nil
	}
	if _, err := api.DeliveryPlan.Do(ctx, client, api.PlanIn{Nodes: []string{node}}); err != nil { // waits for the scheduler
		return err
	}
	placed, err := api.ReservationList.Do(ctx, client, api.ReservationListIn{Node: node, State: api.ReservationBound})
	if err != nil {
		return err
	}
	var failures []error
	for _, replica := range placed.Reservations {
		if !slices.ContainsFunc(waiting, func(r api.Reservation) bool { return r.ID == replica.ID }) {
			continue
		}
		in := api.ReleaseIn{Module: replica.Module, Kind: api.ReleaseScale, Nodes: []string{node}, Reason: "uncordon " + node}
		err := releases.Release(ctx, a.WithProgressOutput(), client, in, "start "+in.Module+" on "+node+"?", false)
		if isReleaseRefusal(err) {
			fmt.Fprintf(a.Stderr, "%s was not started on %s (%v); %s starts it\n", in.Module, node, err, hint.Apply(in.Module))
			continue
		}
		failures = append(failures, err)
	}
	return errors.Join(failures...)
}

// isReleaseRefusal reports whether a release was declined or not allowed to start, as opposed to having failed.
func isReleaseRefusal(err error) bool {
	if exit, ok := errors.AsType[*cli.ExitError](err); ok {
		return exit.Declined || exit.Code == cli.ExitBlocked
	}
	return api.HasCode(err, api.CodeBlocked) || api.HasCode(err, api.CodeForbidden)
}

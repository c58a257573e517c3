package operations

import (
	"context"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/release/delivery"
)

// checkReplicasReleased fails a deploy whose plan had replicas, if its release has ended without any. A release is drafted again
// when it starts, and by then the replicas may have been unassigned or postponed.
func checkReplicasReleased(ctx context.Context, r *runner) error {
	if len(r.Releases) == 0 || len(r.Plan.Nodes) == 0 {
		return nil
	}
	release, err := api.ReleaseWatch.Do(ctx, r.API, api.ReleaseWatchIn{ID: r.Releases[len(r.Releases)-1]})
	if err != nil {
		return err
	}
	if release.Manifest != "" {
		return nil
	}
	return &api.Error{Code: api.CodeConflict, Message: r.Module + " runs on no node, although its plan had replicas", Remedy: "mesh deploy " + r.Module}
}

// checkUnchangedReplicasRun fails a deploy that had nothing to change, if every replica is reported as down.
func checkUnchangedReplicasRun(ctx context.Context, r *runner) error {
	if r.Plan.Stopped || len(r.Plan.Nodes) == 0 {
		return nil
	}
	nodes, err := delivery.ReadPushedBriefly(ctx, r.Store, r.Plan.Nodes)
	if err != nil {
		return err
	}
	for _, node := range r.Plan.Nodes {
		if ready, reported := nodes[node].Report.ReadyModules()[r.Module]; ready || !reported {
			return nil
		}
	}
	return &api.Error{
		Code: api.CodeConflict, Message: r.Module + " has this version already, but is not running",
		Remedy: "mesh logs " + r.Module + " shows why; mesh restart " + r.Module + " starts it again",
	}
}

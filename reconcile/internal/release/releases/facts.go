package releases

import (
	"context"

	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/moduledata"
	"github.com/mesh-control/mesh/reconcile/internal/model/nodehealth"
	"github.com/mesh-control/mesh/reconcile/internal/release/delivery"
	"github.com/mesh-control/mesh/reconcile/internal/release/jobs"
)

// meshFacts holds what a planner reads about the whole mesh. The releases that a push plans together share one read.
type meshFacts struct {
	holds       map[string]moduledata.Hold // by module
	conflicts   moduledata.Conflicts
	rejections  delivery.Rejections
	kept        []delivery.KeptVersion
	stopped     []string
	unreachable []string
	runningJobs map[string][]string // by node: the modules with an unfinished job run
	unchanged   delivery.Unchanged  // of the nodes that were given to readMeshFacts
}

func readMeshFacts(ctx context.Context, q extension.Queryer, targets []string) (_ *meshFacts, err error) {
	f := &meshFacts{}
	if f.holds, err = moduledata.Holds(ctx, q); err != nil {
		return nil, err
	}
	if f.conflicts, err = moduledata.ReadConflicts(ctx, q); err != nil {
		return nil, err
	}
	if f.rejections, err = delivery.ReadRejections(ctx, q); err != nil {
		return nil, err
	}
	if f.kept, err = delivery.ReadKeptVersions(ctx, q); err != nil {
		return nil, err
	}
	if f.stopped, err = inventory.Stopped(ctx, q); err != nil {
		return nil, err
	}
	if f.unreachable, err = nodehealth.Unreachable(ctx, q); err != nil {
		return nil, err
	}
	if f.runningJobs, err = jobs.ActiveModules(ctx, q); err != nil {
		return nil, err
	}
	if f.unchanged, err = delivery.ReadUnchanged(ctx, q, targets); err != nil {
		return nil, err
	}
	return f, nil
}

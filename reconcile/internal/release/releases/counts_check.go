package releases

import (
	"context"
	"fmt"
	"path"
	"slices"

	"github.com/mesh-control/mesh/internal/protocol/written"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/capacity"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/copies"
	"github.com/mesh-control/mesh/schema"
)

// describeUncollected returns why copies cannot be removed yet, or "". Their files at a newly kept path reach its volume only when the
// copies are replaced.
func (r *release) describeUncollected(found []api.WrittenPath) string {
	for _, p := range found {
		state := r.Targets[p.Node].State
		first, _ := state.Resource(copies.Original(p.Resource))
		if _, stays := state.Resource(p.Resource); stays || r.Counts == nil || !written.Covers(schema.PathRulesOf(first.Labels).Keep, p.Path) {
			continue
		}
		name := path.Base(first.ID)
		return fmt.Sprintf("nothing was changed, because %s has files at %s that are not in the volume yet; "+
			"collect them with mesh scale %s %s=%d --share-volumes, or delete them", p.Resource, p.Path, r.Module, name, r.Counts.Replaced.Copies[name])
	}
	return ""
}

// placeReplicas changes a module's placement. It also returns a reason to refuse a scale that adds replicas for which there is no node.
func placeReplicas(ctx context.Context, c *extension.MethodContext, in api.ReleaseIn) (*api.PlaceOut, []api.Blocked, error) {
	if in.Place == nil {
		return nil, nil, nil
	}
	if in.Kind != api.ReleaseScale {
		placed, err := c.Placer.Update(ctx, c, *in.Place)
		return &placed, nil, err
	}
	all, err := capacity.ScheduledReplicas(ctx, c.Tx)
	if err != nil {
		return nil, nil, err
	}
	placed, err := c.Placer.Update(ctx, c, *in.Place)
	if err != nil {
		return nil, nil, err
	}
	waitedBefore := slices.DeleteFunc(all, func(r capacity.ScheduledReplica) bool { return r.Module != in.Module || r.Node != "" })
	waiting := api.ReleasePlan{Placed: &placed}.UnplacedReplicas()
	if len(waiting) <= len(waitedBefore) {
		return &placed, nil, nil
	}
	return &placed, []api.Blocked{{
		Module: in.Module, Reason: compose.CountRefused,
		Message: fmt.Sprintf("no node for %d of %d replicas: %s", len(waiting), len(placed.Reservations), waiting[0].Reason),
		Remedy: fmt.Sprintf("a node runs one replica; for more processes on it, name a container: mesh scale %s web=%d\n"+
			"to wait for more nodes: mesh deploy %[1]s --keep-build --replicas %d", in.Module, len(placed.Reservations)),
	}}, nil
}

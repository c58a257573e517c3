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
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/copies"
	"github.com/mesh-control/mesh/schema"
)

// checkImageVolumes asks for consent to share the volumes of images, which composition does not know. It reads the manifest, so that
// it also covers a stopped module.
func (p *planner) checkImageVolumes(ctx context.Context, q extension.Queryer) (blocked []api.Blocked, _ error) {
	if p.Counts == nil && p.Kind == api.ReleaseScale {
		return nil, nil
	}
	counts, err := inventory.Counts(ctx, q, p.Module)
	if err != nil {
		return nil, err
	}
	if len(counts.Copies) == 0 {
		return nil, nil
	}
	manifests, err := inventory.Documents(ctx, q, []string{p.Manifest})
	if err != nil {
		return nil, err
	}
	facts, err := inventory.ImageFacts(ctx, q, []string{p.Manifest})
	if err != nil {
		return nil, err
	}
	declared := copies.Count(manifests[p.Manifest].Resources)
	for _, r := range manifests[p.Manifest].Resources {
		count, targets := counts.Copies[r.ID], copies.ImageVolumes(r, facts[p.Manifest])
		if declared[r.ID] > 0 && count > declared[r.ID] && len(targets) > 0 && !slices.Contains(counts.Sharing, r.ID) {
			message, remedy := copies.DescribeSharing(p.Module+"/"+r.ID, count, targets[0])
			blocked = append(blocked, api.Blocked{Module: p.Module, Reason: compose.CountRefused, Message: message, Remedy: remedy})
		}
	}
	p.warnOfLostCounts(counts, declared)
	unshared, err := p.checkWrittenFiles(ctx, q)
	return append(blocked, unshared...), err
}

// checkWrittenFiles refuses to add copies of a container that has data outside volumes, which they would not see.
func (p *planner) checkWrittenFiles(ctx context.Context, q extension.Queryer) ([]api.Blocked, error) {
	if p.Counts == nil {
		return nil, nil
	}
	known, err := inventory.ReadPaths(ctx, q, p.Module)
	if err != nil {
		return nil, err
	}
	found := slices.DeleteFunc(slices.Clone(known.Written), func(file api.WrittenPath) bool {
		name := path.Base(copies.Original(file.Resource))
		before := copies.Count(p.last[file.Node].ResourcesOf(p.Module))[name]
		after := copies.Count(p.Targets[file.Node].state().ResourcesOf(p.Module))[name]
		return after <= max(before, 1) || file.Startup
	})
	if found, err = p.undecidedData(ctx, q, known, found); err != nil {
		return nil, err
	}
	if len(found) == 0 {
		return nil, nil
	}
	target := copies.Original(found[0].Resource) + " " + compose.QuoteGrant(found[0].Path)
	return []api.Blocked{{
		Module: p.Module, Reason: compose.CountRefused,
		Message: fmt.Sprintf("%s has written to %s, which its other copies would not see", found[0].Resource, found[0].Path),
		Remedy:  "to share it: mesh volume add " + target + "\nif it is not data: mesh volume discard " + target,
	}}, nil
}

// warnOfLostCounts notes the counts whose containers a new version has renamed or removed.
func (p *planner) warnOfLostCounts(counts api.ContainerCounts, declared map[string]int) {
	for _, name := range sortedKeys(counts.Copies) {
		if declared[name] == 0 && p.Manifest != "" {
			p.Warnings = distinct(append(p.Warnings, fmt.Sprintf(
				"the count %s=%d has no effect, because this version has no such container; mesh scale %s %[1]s=1 clears it", name, counts.Copies[name], p.Module)))
		}
	}
}

// describeUncollected returns why copies cannot be removed yet, or "". Their files at a newly kept path reach its volume only when the
// copies are replaced.
func (r *release) describeUncollected(found []api.WrittenPath) string {
	for _, p := range found {
		state := r.Targets[p.Node].state()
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

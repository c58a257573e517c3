package plan

import (
	"fmt"
	"path"
	"slices"

	"github.com/mesh-control/mesh/internal/protocol/projectdir"
	"github.com/mesh-control/mesh/internal/protocol/written"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/schema"
)

// UndecidedData returns the files for which a release stops, among those that it would delete. A preview's release stops for none.
func UndecidedData(targets map[string]Target, known inventory.Paths, found []api.WrittenPath) []api.WrittenPath {
	found = slices.DeleteFunc(found, func(p api.WrittenPath) bool {
		_, stays := targets[p.Node].State.Resource(p.Resource)
		if stays {
			return p.Startup && p.Storable // the new container gets the key
		}
		return known.Covers(p) // no new container carries the rule; the files go into a restore point
	})
	hasDatabase := slices.ContainsFunc(found, func(p api.WrittenPath) bool { return p.Database })
	hasData := slices.ContainsFunc(found, func(p api.WrittenPath) bool { return !p.Startup || p.Storable })
	if !hasData || (known.Unchecked && !hasDatabase) {
		return nil
	}
	return found
}

// checkKeptBeforeJobs holds back a migration until the kept paths are in their volumes.
func (p *planner) checkKeptBeforeJobs(node string) *api.Blocked {
	for next := range p.Targets[node].State.Each(p.Module) {
		for _, kept := range schema.PathRulesOf(next.Labels).Keep {
			old, runs := p.Nodes[node].Resource(next.ID)
			migrates := runs && Migrates(p.Module, p.steps, p.Nodes[node].Set, p.Targets[node].State)
			if migrates && !written.Covers(schema.PathRulesOf(old.Labels).Keep, kept) {
				return &api.Blocked{
					Module: p.Module, Reason: compose.DataElsewhere, Message: "its release job would not see " + kept + ", which is not in a volume yet",
					Remedy: "first run mesh deploy " + p.Module + " --keep-build",
				}
			}
		}
	}
	return nil
}

// checkKeptVolumes holds back a deploy that would leave a kept path's data behind, because it renames the container or mounts
// something else there.
func (p *planner) checkKeptVolumes(node string) *api.Blocked {
	volumes := slices.DeleteFunc(ReportedVolumes(p.Nodes[node].Report, p.Module), func(v schema.Volume) bool {
		_, _, isKept := written.ParseVolumeName(v.Name)
		return !isKept
	})
	before := p.Nodes[node].Manifest(p.Module)
	after := p.Targets[node].State.Manifest(p.Module)
	if len(volumes) == 0 || p.Kind != api.ReleaseDeploy || before == after {
		return nil
	}
	for _, v := range volumes {
		container, kept, _ := written.ParseVolumeName(v.Name)
		name, replaced := successorVolume(p.Manifests[before], p.Manifests[after], container, kept) // a stopped module declares no containers
		if !replaced || v.HasName(name) || slices.Contains(p.Paths.Rules, api.PathRule{Container: container, Path: kept}) {
			continue
		}
		remedy := fmt.Sprintf("to start without it: mesh volume discard %s/%s %s", p.Module, container, compose.QuoteGrant(kept))
		if name != "" {
			remedy = fmt.Sprintf("to keep the data: mesh volume rename %s %s; %s", compose.QuoteGrant(p.Module+"/"+v.Name), compose.QuoteGrant(name), remedy)
		}
		return &api.Blocked{
			Module: p.Module, Reason: compose.DataElsewhere, Volume: v.Name, Remedy: remedy,
			Message: fmt.Sprintf("the new version would not get the data that %s keeps at %s", container, kept),
		}
	}
	return nil
}

// successorVolume returns the volume that a new version would use in place of a kept path's. It is "" for a path on the node.
func successorVolume(before, after schema.Manifest, container, kept string) (name string, replaced bool) {
	has := func(m schema.Manifest, id string) bool {
		return slices.ContainsFunc(m.Resources, func(r schema.Resource) bool { return r.ID == id })
	}
	for _, r := range after.Resources {
		renamed := r.Type == schema.TypeContainer && has(before, container) && !has(after, container) && !has(before, r.ID)
		if r.ID != container && !renamed {
			continue
		}
		if i := slices.IndexFunc(r.Mounts, func(m schema.Mount) bool { return path.Clean(m.Target) == kept }); i >= 0 {
			return projectdir.NameOf(after.Module, r.Mounts[i]), true
		}
		return written.VolumeName(r.ID, kept), renamed
	}
	return "", false
}

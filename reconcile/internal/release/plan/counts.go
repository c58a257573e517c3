package plan

import (
	"fmt"
	"path"
	"slices"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/copies"
)

// checkCounts asks for consent to share the volumes of images, which composition does not know. It reads the manifest, so that
// it also covers a stopped module.
func (p *planner) checkCounts() (blocked []api.Blocked) {
	onlyPlaces := p.Kind == api.ReleaseScale && !p.ChangesCounts
	if onlyPlaces || len(p.Counts.Copies) == 0 {
		return nil
	}
	resources := p.Manifests[p.Manifest].Resources
	declared := copies.Count(resources)
	for _, r := range resources {
		count := p.Counts.Copies[r.ID]
		targets := copies.ImageVolumes(r, p.Images)
		if declared[r.ID] > 0 && count > declared[r.ID] && len(targets) > 0 && !slices.Contains(p.Counts.Sharing, r.ID) {
			message, remedy := copies.DescribeSharing(p.Module+"/"+r.ID, count, targets[0])
			blocked = append(blocked, api.Blocked{Module: p.Module, Reason: compose.CountRefused, Message: message, Remedy: remedy})
		}
	}
	p.warnOfLostCounts(p.Counts, declared)
	return append(blocked, p.checkWrittenFiles()...)
}

// checkWrittenFiles refuses to add copies of a container that has data outside volumes, which they would not see.
func (p *planner) checkWrittenFiles() []api.Blocked {
	if !p.ChangesCounts || p.IsPreview {
		return nil
	}
	found := slices.DeleteFunc(slices.Clone(p.Paths.Written), func(file api.WrittenPath) bool {
		name := path.Base(copies.Original(file.Resource))
		before := copies.Count(p.Nodes[file.Node].ResourcesOf(p.Module))[name]
		after := copies.Count(p.Targets[file.Node].State.ResourcesOf(p.Module))[name]
		return after <= max(before, 1) || file.Startup
	})
	found = UndecidedData(p.Targets, p.Paths, found)
	if len(found) == 0 {
		return nil
	}
	target := copies.Original(found[0].Resource) + " " + compose.QuoteGrant(found[0].Path)
	return []api.Blocked{{
		Module: p.Module, Reason: compose.CountRefused,
		Message: fmt.Sprintf("%s has written to %s, which its other copies would not see", found[0].Resource, found[0].Path),
		Remedy:  "to share it: mesh volume add " + target + "\nif it is not data: mesh volume discard " + target,
	}}
}

// warnOfLostCounts notes the counts whose containers a new version has renamed or removed.
func (p *planner) warnOfLostCounts(counts api.ContainerCounts, declared map[string]int) {
	for _, name := range sortedKeys(counts.Copies) {
		if declared[name] == 0 && p.Manifest != "" {
			p.warnings = distinct(append(p.warnings, fmt.Sprintf(
				"the count %s=%d has no effect, because this version has no such container; mesh scale %s %[1]s=1 clears it", name, counts.Copies[name], p.Module)))
		}
	}
}

package plan

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/internal/model/volumes"
	"github.com/mesh-control/mesh/schema"
)

// VolumeChange is a change of a module's manifest on a node that has volumes of it. Manifests are compared instead of
// declarations, because a stopped module declares no containers.
type VolumeChange struct {
	Replica
	Before, After volumes.Version
	Existing      []schema.Volume
	Dropped       []volumes.Drop // without those that the operator has discarded
}

// Blocked returns the reason to hold the change back, or nil.
func (c VolumeChange) Blocked() *api.Blocked {
	if added, other, found := volumes.Reused(c.Before, c.After, c.Existing); found {
		return &api.Blocked{
			Module: c.Module, Reason: compose.DataElsewhere, Volume: other.Volume,
			Message: fmt.Sprintf("%s would get the data of the volume %s at %s, because %s is another name of it since a rename",
				added.Container, other.Volume, added.Target, added.Volume),
			Remedy: "mount a volume with an unused name there",
		}
	}
	var left, effects, renames, creates []string
	quote := compose.QuoteGrant
	for _, r := range volumes.Replaced(c.Before, c.After, c.Existing) {
		if r.Empty {
			left = append(left, r.Old.Volume)
			effects = append(effects, fmt.Sprintf("%s would start on an empty %s at %s, and leave its data in the %s %s",
				r.New.Container, r.New.Kind(), r.New.Target, r.Old.Kind(), r.Old.Volume))
			renames = append(renames, "mesh volume rename "+quote(c.Module+"/"+r.Old.Volume)+" "+quote(r.New.Volume))
			creates = append(creates, "mesh volume create "+quote(c.Module+"/"+r.New.Volume))
		}
	}
	for _, d := range c.Dropped {
		left = append(left, d.Volume)
		effects = append(effects, fmt.Sprintf("%s would lose its mount at %s, and leave its data in the %s %s", d.Container, d.Target, d.Kind(), d.Volume))
		creates = append(creates, "mesh volume discard "+c.Module+"/"+d.Container+" "+quote(d.Target))
		if d.Kept != "" {
			renames = append(renames, "mesh volume rename "+quote(c.Module+"/"+d.Volume)+" "+quote(d.Kept))
		}
	}
	if len(effects) == 0 {
		return nil
	}
	remedy := "to start empty: " + strings.Join(creates, " && ")
	if len(renames) > 0 {
		remedy = "to keep the data: " + strings.Join(renames, " && ") + "; " + remedy
	}
	return &api.Blocked{Module: c.Module, Reason: compose.DataElsewhere, Volume: left[0], Message: strings.Join(effects, "; "), Remedy: remedy}
}

// warnings names the volumes that replace another one, and exist already.
func (c VolumeChange) warnings() (all []string) {
	for _, r := range volumes.Replaced(c.Before, c.After, c.Existing) {
		if !r.Empty {
			all = append(all, fmt.Sprintf("%s gets the %s %s at %s; its present data stays in the %s %s",
				r.New.Container, r.New.Kind(), r.New.Volume, r.New.Target, r.Old.Kind(), r.Old.Volume))
		}
	}
	return all
}

// checkVolumes holds back a replica that would leave a volume behind and start on an empty one.
func (p *planner) checkVolumes(node string) *api.Blocked {
	change, hasVolumes := p.Volumes[node]
	if hasVolumes && p.Kind != api.ReleaseRollback { // after a rollback the data stays in its volumes, which the plan names
		if blocked := change.Blocked(); blocked != nil {
			return blocked
		}
	}
	if blocked := cmp.Or(p.checkKeptBeforeJobs(node), p.checkKeptVolumes(node)); blocked != nil {
		return blocked
	}
	if hasVolumes {
		p.warnings = distinct(append(p.warnings, change.warnings()...))
	}
	return nil
}

// ReportedVolumes includes the volumes for an image's VOLUME, which no manifest lists.
func ReportedVolumes(report schema.Report, module string) (all []schema.Volume) {
	_ = json.Unmarshal(report.Inventory[schema.InventoryVolumes], &all) // a node may report none
	return slices.DeleteFunc(all, func(v schema.Volume) bool { return v.Module != module })
}

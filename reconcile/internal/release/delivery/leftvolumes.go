package delivery

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/protocol/ownmodules"
	"github.com/mesh-control/mesh/internal/protocol/projectdir"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/release/delivery/internal/volumes"
	"github.com/mesh-control/mesh/schema"
)

// volumeChange is a change of a module's manifest on a node that has volumes of it. Manifests are compared instead of
// declarations, because a stopped module declares no containers.
type volumeChange struct {
	node, module  string
	before, after string // manifest digests
	was, will     volumes.Version
	existing      []schema.Volume
	directories   []string // see [projectdir.InventoryKey]
	replaced      []volumes.Replacement
	dropped       []volumes.Drop // without those that the operator has discarded
}

// readVolumeChanges compares what nodes run with next, which holds manifest digests by node and module.
func readVolumeChanges(ctx context.Context, q inventory.Queryer, last map[string]Pushed, next map[string]map[string]string) ([]volumeChange, error) {
	reported, err := store.Value[map[string]struct{ Volumes, Directories json.RawMessage }](ctx, q, "list the nodes' volumes", `
SELECT jsonb_object_agg(node, jsonb_build_object('Volumes', volumes, 'Directories', directories))
FROM mesh.reports, jsonb_extract_path(body, 'inventory', $2) volumes, jsonb_extract_path(body, 'inventory', $3) directories
WHERE node = ANY($1) AND (volumes <> '[]' OR directories <> '[]')`,
		slices.Collect(maps.Keys(next)), schema.InventoryVolumes, projectdir.InventoryKey)
	if err != nil {
		return nil, err
	}
	var changes []volumeChange
	var digests []string
	for node := range next {
		lists := reported[node]
		var all []schema.Volume
		_ = json.Unmarshal(lists.Volumes, &all) // one node's malformed list must not stop the plans of all
		for module, after := range next[node] {
			if last[node].Modules[module] == after { // the node has been sent it, so it is too late to hold it back
				continue
			}
			c := volumeChange{node: node, module: module, after: after, directories: projectdir.Reported(lists.Directories, module)}
			c.existing = projectdir.WithVolumes(module, all, c.directories)
			if len(c.existing)+len(c.directories) == 0 && !last[node].writesToNode(module) {
				continue
			}
			if c.before, err = lastManifestOn(ctx, q, last[node], module); err != nil {
				return nil, err
			}
			if c.before == after {
				continue
			}
			changes = append(changes, c)
			digests = append(digests, c.before, after)
		}
	}
	manifests, err := inventory.Documents(ctx, q, digests)
	if err != nil {
		return nil, err
	}
	facts, err := inventory.ImageFacts(ctx, q, digests)
	if err != nil {
		return nil, err
	}
	for i := range changes {
		c := &changes[i]
		c.was = volumes.Version{Manifest: manifests[c.before], Images: facts[c.before]}
		c.will = volumes.Version{Manifest: manifests[c.after], Images: facts[c.after]}
		c.replaced = volumes.Replaced(c.was, c.will, c.existing)
		if err := c.findDropped(ctx, q); err != nil {
			return nil, err
		}
	}
	return changes, nil
}

// findDropped sets c.dropped.
func (c *volumeChange) findDropped(ctx context.Context, q inventory.Queryer) error {
	if ownmodules.IsShipped(c.module) {
		return nil
	}
	c.dropped = volumes.Dropped(c.was, c.will, c.existing, c.directories)
	if len(c.dropped) == 0 {
		return nil
	}
	paths, err := inventory.ReadPaths(ctx, q, c.module)
	if err != nil {
		return err
	}
	c.dropped = slices.DeleteFunc(c.dropped, func(d volumes.Drop) bool {
		return slices.Contains(paths.Rules, api.PathRule{Container: d.Container, Path: d.Target})
	})
	return nil
}

// hasStorage reports whether a module has a volume or a directory on the node.
func (p Pushed) hasStorage(module string) bool {
	var all []schema.Volume
	_ = json.Unmarshal(p.Report.Inventory[schema.InventoryVolumes], &all) // a node may report none
	directories := projectdir.Reported(p.Report.Inventory[projectdir.InventoryKey], module)
	return len(projectdir.WithVolumes(module, all, nil))+len(directories) > 0 || p.writesToNode(module)
}

// writesToNode reports whether a container of a module mounts a path of the node writable.
func (p Pushed) writesToNode(module string) bool {
	for i := range p.Resources { // by index, because resources are large and most belong to other modules
		r := &p.Resources[i]
		if schema.ModuleOf(r.ID) == module && slices.ContainsFunc(r.Mounts, func(m schema.Mount) bool { return m.Source != "" && !m.ReadOnly }) {
			return true
		}
	}
	return false
}

// lastManifestOn returns the manifest of a module that a node runs, or had before the module was removed from it.
func lastManifestOn(ctx context.Context, q inventory.Queryer, last Pushed, module string) (digest string, err error) {
	var running map[string]string
	_ = json.Unmarshal(last.Report.Inventory[schema.InventoryReleases], &running) // an old host has no such entry
	if digest = cmp.Or(running[module], last.Modules[module]); digest != "" {
		return digest, nil
	}
	return store.Value[string](ctx, q, "look up the last manifest of module "+module+" on node "+last.Node, `
SELECT coalesce((SELECT body->'modules'->>$2::text FROM mesh.declarations WHERE node = $1 AND body->'modules' ? $2 AND outcome = 'applied'
  ORDER BY epoch DESC, generation DESC LIMIT 1), '')`, last.Node, module)
}

// blocked returns the reason to hold the change back, or nil.
func (c volumeChange) blocked() *api.Blocked {
	if added, other, found := volumes.Reused(c.was, c.will, c.existing); found {
		return &api.Blocked{
			Module: c.module, Reason: compose.DataElsewhere, Volume: other.Volume,
			Message: fmt.Sprintf("%s would get the data of the volume %s at %s, because %s is another name of it since a rename",
				added.Container, other.Volume, added.Target, added.Volume),
			Remedy: "mount a volume with an unused name there",
		}
	}
	var left, effects, renames, creates []string
	quote := compose.QuoteGrant
	for _, r := range c.replaced {
		if r.Empty {
			left = append(left, r.Old.Volume)
			effects = append(effects, fmt.Sprintf("%s would start on an empty %s at %s, and leave its data in the %s %s",
				r.New.Container, r.New.Kind(), r.New.Target, r.Old.Kind(), r.Old.Volume))
			renames = append(renames, "mesh volume rename "+quote(c.module+"/"+r.Old.Volume)+" "+quote(r.New.Volume))
			creates = append(creates, "mesh volume create "+quote(c.module+"/"+r.New.Volume))
		}
	}
	for _, d := range c.dropped {
		left = append(left, d.Volume)
		effects = append(effects, fmt.Sprintf("%s would lose its mount at %s, and leave its data in the %s %s", d.Container, d.Target, d.Kind(), d.Volume))
		creates = append(creates, "mesh volume discard "+c.module+"/"+d.Container+" "+quote(d.Target))
		if d.Kept != "" {
			renames = append(renames, "mesh volume rename "+quote(c.module+"/"+d.Volume)+" "+quote(d.Kept))
		}
	}
	if len(effects) == 0 {
		return nil
	}
	remedy := "to start empty: " + strings.Join(creates, " && ")
	if len(renames) > 0 {
		remedy = "to keep the data: " + strings.Join(renames, " && ") + "; " + remedy
	}
	return &api.Blocked{Module: c.module, Reason: compose.DataElsewhere, Volume: left[0], Message: strings.Join(effects, "; "), Remedy: remedy}
}

// CheckVolumes holds back a manifest that would leave a module's volume on a node behind and start on an empty one. It
// only warns if the other volume exists.
func CheckVolumes(ctx context.Context, q inventory.Queryer, last Pushed, module, manifest string) (_ *api.Blocked, warnings []string, _ error) {
	if !last.hasStorage(module) { // saves a query for each replica
		return nil, nil, nil
	}
	changes, err := readVolumeChanges(ctx, q, map[string]Pushed{last.Node: last}, map[string]map[string]string{last.Node: {module: manifest}})
	if err != nil {
		return nil, nil, err
	}
	if len(changes) == 0 {
		return nil, nil, nil
	}
	for _, r := range changes[0].replaced {
		if !r.Empty {
			warnings = append(warnings, fmt.Sprintf("%s gets the %s %s at %s; its present data stays in the %s %s",
				r.New.Container, r.New.Kind(), r.New.Volume, r.New.Target, r.Old.Kind(), r.Old.Volume))
		}
	}
	return changes[0].blocked(), warnings, nil
}

// findLeftVolumes is [CheckVolumes] for a push. It returns the reasons by node and module.
func (in pushInputs) findLeftVolumes(ctx context.Context, q inventory.Queryer) (map[string]map[string]api.Blocked, error) {
	if in.rollsBack {
		return nil, nil
	}
	next := map[string]map[string]string{}
	held := map[string]map[string]api.Blocked{}
	for node, composed := range in.composed {
		if composed != nil && !maps.Equal(composed.declaration.Modules, in.last[node].Modules) {
			next[node] = composed.declaration.Modules
		}
	}
	if len(next) == 0 {
		return held, nil
	}
	changes, err := readVolumeChanges(ctx, q, in.last, next)
	for _, c := range changes {
		if reason := c.blocked(); reason != nil {
			if held[c.node] == nil {
				held[c.node] = map[string]api.Blocked{}
			}
			held[c.node][c.module] = *reason
		}
	}
	return held, err
}

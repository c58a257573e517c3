package delivery

import (
	"cmp"
	"context"
	"slices"

	"github.com/mesh-control/mesh/internal/protocol/ownmodules"
	"github.com/mesh-control/mesh/internal/protocol/projectdir"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/parts"
	"github.com/mesh-control/mesh/reconcile/internal/model/volumes"
	"github.com/mesh-control/mesh/reconcile/internal/release/plan"
	"github.com/mesh-control/mesh/schema"
)

// ReadVolumeChanges compares what the nodes run with next, which has a manifest's digest for each replica. It omits the replicas
// without storage.
func ReadVolumeChanges(
	ctx context.Context, q inventory.Queryer, nodes map[string]parts.Node, next map[plan.Replica]string,
) (changes []plan.VolumeChange, _ error) {
	for replica, manifest := range next {
		last := nodes[replica.Node]
		if last.Manifest(replica.Module) == manifest { // the node has been sent it, so it is too late to hold it back
			continue
		}
		change, err := readVolumeChange(ctx, q, last, replica.Module, manifest)
		if err != nil {
			return nil, err
		}
		if change != nil {
			changes = append(changes, *change)
		}
	}
	return changes, nil
}

func readVolumeChange(ctx context.Context, q inventory.Queryer, last parts.Node, module, after string) (*plan.VolumeChange, error) {
	directories := projectdir.Reported(last.Report.Inventory[projectdir.InventoryKey], module)
	existing := projectdir.WithVolumes(module, last.Volumes(), directories)
	if len(existing)+len(directories) == 0 && !writesToNode(last.Set, module) {
		return nil, nil
	}
	before, err := lastManifestOn(ctx, q, last, module)
	if err != nil {
		return nil, err
	}
	if before == after {
		return nil, nil
	}
	manifests, err := inventory.Documents(ctx, q, []string{before, after})
	if err != nil {
		return nil, err
	}
	facts, err := inventory.ImageFacts(ctx, q, []string{before, after})
	if err != nil {
		return nil, err
	}
	c := &plan.VolumeChange{
		Module: module, Node: last.Node, Existing: existing,
		Before: volumes.Version{Manifest: manifests[before], Images: facts[before]},
		After:  volumes.Version{Manifest: manifests[after], Images: facts[after]},
	}
	if !ownmodules.IsShipped(module) {
		c.Dropped = volumes.Dropped(c.Before, c.After, existing, directories)
	}
	if len(c.Dropped) == 0 {
		return c, nil
	}
	paths, err := inventory.ReadPaths(ctx, q, module)
	if err != nil {
		return nil, err
	}
	c.Dropped = slices.DeleteFunc(c.Dropped, func(d volumes.Drop) bool {
		return slices.Contains(paths.Rules, api.PathRule{Container: d.Container, Path: d.Target})
	})
	return c, nil
}

// writesToNode reports whether a container of a module mounts a path of the node writable.
func writesToNode(s parts.Set, module string) bool {
	for r := range s.Each(module) {
		if slices.ContainsFunc(r.Mounts, func(m schema.Mount) bool { return m.Source != "" && !m.ReadOnly }) {
			return true
		}
	}
	return false
}

// lastManifestOn returns the manifest of a module that a node runs, or had before the module was removed from it.
func lastManifestOn(ctx context.Context, q inventory.Queryer, last parts.Node, module string) (digest string, err error) {
	if digest = cmp.Or(last.Running(module).Reported, last.Manifest(module)); digest != "" {
		return digest, nil
	}
	return store.Value[string](ctx, q, "look up the last manifest of module "+module+" on node "+last.Node, `
SELECT coalesce((SELECT body->'modules'->>$2::text FROM mesh.declarations WHERE node = $1 AND body->'modules' ? $2 AND outcome = 'applied'
  ORDER BY epoch DESC, generation DESC LIMIT 1), '')`, last.Node, module)
}

// findLeftVolumes returns why the nodes' wanted manifests would leave data behind.
func findLeftVolumes(ctx context.Context, q inventory.Queryer, nodes map[string]parts.Node) (map[plan.Replica]api.Blocked, error) {
	next := map[plan.Replica]string{}
	for name, node := range nodes {
		for _, module := range node.Wanted.Modules() {
			if manifest := node.Wanted.Manifest(module); manifest != node.Manifest(module) {
				next[plan.Replica{Module: module, Node: name}] = manifest
			}
		}
	}
	changes, err := ReadVolumeChanges(ctx, q, nodes, next)
	if err != nil {
		return nil, err
	}
	held := map[plan.Replica]api.Blocked{}
	for _, c := range changes {
		if reason := c.Blocked(); reason != nil {
			held[c.Replica] = *reason
		}
	}
	return held, nil
}

package effects

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/protocol/projectdir"
	"github.com/mesh-control/mesh/internal/protocol/written"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/parts"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/copies"
	"github.com/mesh-control/mesh/schema"
)

// emptyStorageWarnings names the data that a push leaves behind, because a mount has changed or the data is on another node.
// The planner and [inventory.NewReplica.Check] refuse that until an operator has accepted it.
func (p *Describer) emptyStorageWarnings(
	ctx context.Context, last parts.Node, before, after *schema.Declaration,
) ([]api.PlanWarning, error) {
	manifests, err := inventory.Documents(ctx, p.q, slices.Collect(maps.Values(after.Modules)))
	if err != nil {
		return nil, err
	}
	volumes, err := p.volumes.get(struct{}{}, func() ([]api.Volume, error) { return inventory.Volumes(ctx, p.q, api.VolumeListIn{}) })
	if err != nil {
		return nil, err
	}
	var warnings []api.PlanWarning
	for _, module := range slices.Sorted(maps.Keys(after.Modules)) {
		check := moduleStorageChange{module: module, manifest: manifests[after.Modules[module]], after: after, volumes: volumes}
		if before != nil {
			check.before = before.Resources
		}
		if !last.Has(module) && len(compose.LocalStorage(check.manifest).Paths) > 0 {
			if check.pastNodes, err = p.nodesThatReceivedModule(ctx, module); err != nil {
				return nil, err
			}
		}
		warnings = append(warnings, check.collectWarnings()...)
	}
	return warnings, nil
}

func (p *Describer) nodesThatReceivedModule(ctx context.Context, module string) ([]string, error) {
	return p.pastNodes.get(module, func() ([]string, error) {
		return store.Value[[]string](ctx, p.q, "list nodes that module "+module+" was pushed to",
			`SELECT ARRAY(SELECT DISTINCT node FROM mesh.declarations WHERE body->'modules' ? $1 ORDER BY node)`, module)
	})
}

// moduleStorageChange compares one module's storage on a node before and after a push.
type moduleStorageChange struct {
	module    string
	manifest  schema.Manifest
	before    []schema.Resource
	after     *schema.Declaration
	volumes   []api.Volume // the volumes reported by all nodes
	pastNodes []string     // nodes that may still hold the module's data; set only if it has data directories and is new on this node
}

func (s moduleStorageChange) collectWarnings() []api.PlanWarning {
	var messages []string
	var warnings []api.PlanWarning
	for i := range s.after.Resources { // by index, because resources are large and most belong to other modules
		if r := &s.after.Resources[i]; schema.ModuleOf(r.ID) != s.module || r.Type != schema.TypeContainer || copies.IsAdded(r.ID) {
			continue
		}
		container := s.after.Resources[i]
		for i, mount := range container.Mounts {
			if !mount.ReadOnly && !s.isMountDisposable(container.ID, i) {
				messages = append(messages, s.replacedStorageWarning(container.ID, mount))
			}
		}
		messages = append(messages, s.orphanedImageVolumeWarning(container))
		messages = append(messages, s.removedVolumeWarnings(container)...)
		warnings = append(warnings, s.persistentDiskWarnings(container)...)
	}
	inModule := func(r schema.Resource) bool { return schema.ModuleOf(r.ID) == s.module }
	if len(s.pastNodes) > 0 && !slices.Contains(s.pastNodes, s.after.Node) && !slices.ContainsFunc(s.before, inModule) {
		messages = append(messages, fmt.Sprintf("%s starts without its data in %s; the existing data stays on %s",
			s.module, strings.Join(compose.LocalStorage(s.manifest).Paths, ", "), s.pastNodes[0]))
	}
	for _, message := range messages {
		if message != "" {
			warnings = append(warnings, api.PlanWarning{
				Module: s.module, Message: message, Remedy: "Mesh does not copy data; mesh volume ls shows where volumes are stored",
			})
		}
	}
	return warnings
}

// isMountDisposable reports whether a container's mount is marked disposable, meaning that its data may be
// lost. It reads the manifest, because declarations omit that flag.
func (s moduleStorageChange) isMountDisposable(containerID string, mountIndex int) bool {
	mounts := resourceByID(s.manifest.Resources, strings.TrimPrefix(containerID, s.module+"/")).Mounts
	return mountIndex < len(mounts) && mounts[mountIndex].Disposable
}

// replacedStorageWarning returns a warning if a push would hide a container's existing data, and "" otherwise.
// Data is hidden when a writable mount switches to a new volume or path.
func (s moduleStorageChange) replacedStorageWarning(containerID string, mount schema.Mount) string {
	here := func(v api.Volume) bool { return v.Node == s.after.Node && v.Module == s.module }
	exists := func(v api.Volume) bool { return here(v) && v.HasName(projectdir.NameOf(s.module, mount)) }
	if moduleHasMount(s.before, s.module, mount) || slices.ContainsFunc(s.volumes, exists) {
		return ""
	}
	old := s.describeMatchingVolume(func(v api.Volume) bool {
		return here(v) && v.Resource == containerID && v.Target == path.Clean(mount.Target)
	})
	for _, container := range s.before {
		for _, oldMount := range container.Mounts {
			dropped := !moduleHasMount(s.after.Resources, schema.ModuleOf(container.ID), oldMount)
			sameTarget := path.Clean(oldMount.Target) == path.Clean(mount.Target)
			renamed := schema.ModuleOf(container.ID) == s.module && oldMount.Volume != "" && mount.Volume != ""
			otherStorage := oldMount.Source == "" || oldMount.Source != mount.Source
			replaced := sameTarget && container.ID == containerID
			moved := dropped && (sameTarget || renamed)
			if !oldMount.ReadOnly && otherStorage && (replaced || moved) {
				old = cmp.Or(oldMount.Source, "volume "+schema.ModuleOf(container.ID)+"/"+oldMount.Volume)
			}
		}
	}
	gets := "the directory " + mount.Source
	if mount.Volume != "" {
		gets = "the empty volume " + mount.Volume
		old = cmp.Or(old, s.describeMatchingVolume(func(v api.Volume) bool {
			orphanedHere := v.Node == s.after.Node && s.after.Modules[v.Module] == ""
			return v.Name == mount.Volume && (v.Module == s.module || orphanedHere)
		}))
	}
	if old == "" {
		return ""
	}
	return fmt.Sprintf("%s gets %s at %s; the existing data stays in %s", containerID, gets, mount.Target, old)
}

// orphanedImageVolumeWarning returns a warning if moving or renaming a container would leave its data behind,
// and "" otherwise. It checks only volumes that the image declares with VOLUME.
func (s moduleStorageChange) orphanedImageVolumeWarning(container schema.Resource) string {
	known := func(v api.Volume) bool {
		renamed := slices.ContainsFunc(v.Names(), func(name string) bool { return strings.HasPrefix(v.Module+"/"+name, container.ID+":") })
		return v.Node == s.after.Node && (v.Resource == container.ID || renamed)
	}
	if resourceByID(s.before, container.ID).ID != "" || slices.ContainsFunc(s.volumes, known) {
		return ""
	}
	old := s.describeMatchingVolume(func(v api.Volume) bool {
		removed := v.Node == s.after.Node && resourceByID(s.before, v.Resource).ID != "" && resourceByID(s.after.Resources, v.Resource).ID == ""
		renamed := removed && (v.Module == s.module || path.Base(v.Resource) == path.Base(container.ID))
		return v.Resource == container.ID || renamed
	})
	if old == "" {
		return ""
	}
	return fmt.Sprintf("%s gets an empty volume for each VOLUME of its image; the existing data stays in %s", container.ID, old)
}

// removedVolumeWarnings warns about each writable volume that a container will no longer mount after an
// update. There is no warning if another mount takes over the volume's path.
func (s moduleStorageChange) removedVolumeWarnings(container schema.Resource) []string {
	var messages []string
	for _, oldMount := range resourceByID(s.before, container.ID).Mounts {
		replaced := slices.ContainsFunc(container.Mounts, func(m schema.Mount) bool { return m.Target == oldMount.Target || m.Volume == oldMount.Volume })
		renamed := slices.ContainsFunc(s.volumes, func(v api.Volume) bool {
			mounted := slices.ContainsFunc(container.Mounts, func(m schema.Mount) bool { return v.HasName(projectdir.NameOf(s.module, m)) })
			id, target := path.Base(container.ID), path.Clean(oldMount.Target)
			return v.Node == s.after.Node && v.Module == s.module && v.HasName(oldMount.Volume) &&
				(mounted || v.HasName(id+":"+target) || v.HasName(written.VolumeName(id, target)))
		})
		if oldMount.Volume != "" && !oldMount.ReadOnly && !replaced && !renamed {
			messages = append(messages, fmt.Sprintf("%s loses its mount at %s; the existing data stays in volume %s/%s",
				container.ID, oldMount.Target, s.module, oldMount.Volume))
		}
	}
	return messages
}

// describeMatchingVolume describes the first volume that matches, or returns "".
func (s moduleStorageChange) describeMatchingVolume(match func(api.Volume) bool) string {
	i := slices.IndexFunc(s.volumes, match)
	if i < 0 {
		return ""
	}
	return fmt.Sprintf("volume %s/%s on %s", s.volumes[i].Module, s.volumes[i].Name, s.volumes[i].Node)
}

// moduleHasMount reports whether a container of the module mounts the same volume or path as mount.
func moduleHasMount(resources []schema.Resource, module string, mount schema.Mount) bool {
	return slices.ContainsFunc(resources, func(r schema.Resource) bool {
		return schema.ModuleOf(r.ID) == module && slices.ContainsFunc(r.Mounts, func(m schema.Mount) bool {
			return m.Volume == mount.Volume && path.Clean(m.Source) == path.Clean(mount.Source)
		})
	})
}

// resourceByID returns the resource with the given ID, or the zero value if there is none.
func resourceByID(resources []schema.Resource, id string) schema.Resource {
	for i := range resources {
		if resources[i].ID == id {
			return resources[i]
		}
	}
	return schema.Resource{}
}

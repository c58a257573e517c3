package host

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"sync"

	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/reconcile/host/engine"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/copies"
	"github.com/mesh-control/mesh/schema"
)

// volumePrefix is the name prefix of every Docker or Podman volume that the host creates.
const volumePrefix = "mesh."

// imageVolumeName returns the volume name for an image's VOLUME path, such as "server:/data". The colon
// prevents collisions with the volume names that a module declares.
func imageVolumeName(resource, target string) string {
	return path.Base(copies.Original(resource)) + ":" + target
}

// imageVolumeMounts returns a volume mount for each of the image's VOLUME paths. It skips paths where the
// container r already has a mount, file or tmpfs.
func imageVolumeMounts(r schema.Resource, image engine.Image) []schema.Mount {
	if r.Type == schema.TypeJob {
		return nil // the engine creates anonymous volumes, which are removed with the run
	}
	covered := map[string]bool{}
	for _, m := range r.Mounts {
		covered[path.Clean(m.Target)] = true
	}
	for _, f := range r.Files {
		covered[path.Clean(f.Target)] = true
	}
	for _, entry := range r.Tmpfs {
		target, _, _ := strings.Cut(entry, ":")
		covered[path.Clean(target)] = true
	}
	var mounts []schema.Mount
	for _, target := range image.Volumes {
		if !covered[target] {
			mounts = append(mounts, schema.Mount{Volume: imageVolumeName(r.ID, target), Target: target})
		}
	}
	return mounts
}

// volumeStore manages the volumes of all modules.
type volumeStore struct {
	*environment
	locks    *nodeLocks
	node     *nodeState
	releases *lastGoodStore

	adopted *adoptedVolumes
}

// ensureVolume creates a module's volume unless it exists, and returns the engine's name for it.
func (vs *volumeStore) ensureVolume(ctx context.Context, module, name string) (string, error) {
	if anonymous, ok := vs.adopted.all()[module+"/"+name]; ok {
		return anonymous, nil
	}
	labels := vs.ownerLabels()
	labels[engine.LabelModule], labels[engine.LabelVolume] = module, name
	if id, target, ofImage := strings.Cut(name, ":"); ofImage {
		name = fmt.Sprintf("_%s.%.12s", id, strings.TrimPrefix(sha256OfStrings(target), "sha256:"))
	}
	name = volumePrefix + vs.cfg.Node + "." + module + "." + name
	return name, vs.engine.EnsureVolume(ctx, name, labels)
}

// adoptedVolumes records which module owns each anonymous volume created by an older mesh-host. The owner
// cannot be stored on the volume itself, because container engines cannot rename or label an existing volume.
// After the volume's container is removed, only this record identifies the owner.
//
// It also holds all names of each renamed volume, which an older mesh-host therefore honours too.
type adoptedVolumes struct {
	*nameFile             // maps "<module>/<volume>" to the volume's name in the engine
	lastMounted *nameFile // maps the engine's name of a renamed volume to the name under which it is reported
}

func loadAnonymousVolumeRecords(layout Layout) *adoptedVolumes {
	return &adoptedVolumes{loadNameFile(layout.statePath("volumes.json")), loadNameFile(layout.statePath("volumes-mounted.json"))}
}

// nameFile is a map that is stored in a file.
type nameFile struct {
	file string

	mu    sync.Mutex
	names map[string]string
	dirty bool
}

func loadNameFile(file string) *nameFile {
	a := &nameFile{file: file}
	if files.ReadJSON(a.file, &a.names) != nil || a.names == nil {
		a.names = map[string]string{} // start empty; the next update records the anonymous volumes that containers still mount
	}
	return a
}

func (a *nameFile) all() map[string]string {
	a.mu.Lock()
	defer a.mu.Unlock()
	return maps.Clone(a.names)
}

func (a *nameFile) updateAndSaveNames(change func(names map[string]string)) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	before := maps.Clone(a.names)
	if change(a.names); !a.dirty && maps.Equal(before, a.names) {
		return nil
	}
	err := files.WriteJSON(a.file, a.names)
	a.dirty = err != nil
	return err
}

// adoptAnonymousVolumes records the anonymous volumes of existing containers, so that later containers can
// reuse the data.
//
// During an update, a resource may have both an old and a new container. The old container's volumes are
// recorded, because they hold the data: earlier mesh-host versions gave the new container empty volumes.
func (a *adoptedVolumes) adoptAnonymousVolumes(s machineSnapshot) error {
	return a.updateAndSaveNames(func(names map[string]string) {
		for _, c := range s.allContainers() {
			for _, m := range c.Mounts {
				if m.Volume != "" && !strings.HasPrefix(m.Volume, volumePrefix) && !slices.Contains(slices.Collect(maps.Values(names)), m.Volume) {
					names[c.Labels[engine.LabelModule]+"/"+imageVolumeName(c.Resource(), m.Target)] = m.Volume
				}
			}
		}
	})
}

// listVolumes returns this host's volumes, keyed by their names in the container engine.
func (vs *volumeStore) listVolumes(ctx context.Context, containers []engine.Container) (map[string]schema.Volume, error) {
	all, err := vs.engine.Volumes(ctx)
	if err != nil {
		return nil, err
	}
	adopted, adoptedAs, labels := vs.adopted.all(), map[string][]string{}, vs.ownerLabels()
	for _, key := range slices.Sorted(maps.Keys(adopted)) {
		adoptedAs[adopted[key]] = append(adoptedAs[adopted[key]], key)
	}
	volumes := map[string]schema.Volume{}
	for _, found := range all {
		v := schema.Volume{Module: found.Labels[engine.LabelModule], Name: found.Labels[engine.LabelVolume], Path: found.Path}
		if keys, ok := adoptedAs[found.Name]; ok {
			vs.setVolumeNames(&v, found.Name, keys, containers)
		} else if !found.Carries(labels) || v.Name == "" {
			continue
		} else if adopted[v.Module+"/"+v.Name] != "" { // an anonymous volume created under an older mesh-host is used in place of this one
			v.Name += ".superseded"
		}
		if id, target, ofImage := strings.Cut(v.Name, ":"); ofImage && path.IsAbs(target) {
			v.Resource, v.Target = v.Module+"/"+id, target
		}
		v.InUse = slices.ContainsFunc(containers, func(c engine.Container) bool {
			return slices.ContainsFunc(c.Mounts, func(m engine.Mount) bool { return m.Volume == found.Name || vs.directories().isMounted(v, m) })
		})
		volumes[found.Name] = v
	}
	return volumes, nil
}

// findVolume returns a module's volume and the engine's name for it, or zero values if there is none.
func (vs *volumeStore) findVolume(ctx context.Context, module, name string) (engineName string, _ schema.Volume, _ error) {
	volumes, err := vs.listVolumes(ctx, nil)
	if err != nil {
		return "", schema.Volume{}, err
	}
	for engineName, v := range volumes {
		if v.Module == module && v.HasName(name) {
			return engineName, v, nil
		}
	}
	return "", schema.Volume{}, nil
}

// volumesForReport returns the volumes for a report, or nil if the engine cannot list them.
func (vs *volumeStore) volumesForReport(ctx context.Context, containers []engine.Container) []schema.Volume {
	found, err := vs.listVolumes(ctx, containers)
	if err != nil {
		return nil
	}
	volumes := slices.AppendSeq([]schema.Volume{}, maps.Values(found))
	slices.SortFunc(volumes, func(a, b schema.Volume) int {
		return cmp.Or(cmp.Compare(a.Module, b.Module), cmp.Compare(a.Name, b.Name))
	})
	return volumes
}

// RemoveVolume deletes a module's volume and its data. It refuses while a container mounts the volume.
func (h *Host) RemoveVolume(ctx context.Context, module, name string) error {
	return h.dataCommands.removeVolume(ctx, module, name)
}

func (vs *volumeStore) deleteVolume(ctx context.Context, engineName string, v schema.Volume) error {
	vs.locks.volumes.Lock()
	defer vs.locks.volumes.Unlock()
	if err := errors.Join(vs.engine.ReleaseVolume(ctx, engineName), vs.engine.RemoveVolume(ctx, engineName)); err != nil {
		return err
	}
	if err := vs.directories().remove(v); err != nil {
		return err
	}
	vs.log.Info("volume removed", "module", v.Module, "volume", v.Name)
	return vs.adopted.forget(engineName)
}

func (vs *volumeStore) deleteAllVolumes(ctx context.Context) error {
	volumes, err := vs.listVolumes(ctx, nil)
	for engineName, v := range volumes {
		err = errors.Join(err, vs.deleteVolume(ctx, engineName, v))
	}
	return err
}

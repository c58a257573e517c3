package host

import (
	"context"
	"errors"
	"path"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/protocol/written"
	"github.com/mesh-control/mesh/reconcile/host/engine"
	"github.com/mesh-control/mesh/reconcile/host/internal/layer"
	"github.com/mesh-control/mesh/reconcile/host/internal/mirror"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/copies"
	"github.com/mesh-control/mesh/schema"
)

// parking holds a stopped module's undecided data in volumes. They have the names of kept paths, so backups, moves and removals
// treat them like those. But the next container gets a copy, and the volume is then deleted, so the operator has yet to decide.
type parking struct {
	files   *writtenFiles
	volumes *volumeStore
	// sources maps "<module>/<volume>" to the ID of the container that filled it. Without an entry, the path is kept.
	sources *nameFile
}

// stopsOnlyCopy reports whether the module stops or leaves the node, and c has no copies, whose files would collide in a volume.
func (p *modulePlan) stopsOnlyCopy(c engine.Container) bool {
	isContainer := func(w DesiredResource) bool { return w.Type == schema.TypeContainer }
	isCopy := func(other engine.Container) bool { return isAddedCopyOf(other.Resource(), c.Resource()) }
	return !slices.ContainsFunc(p.resources, isContainer) && !slices.ContainsFunc(p.snapshot.allContainers(), isCopy)
}

func isAddedCopyOf(id, resource string) bool {
	return copies.IsAdded(id) && copies.Original(id) == copies.Original(resource)
}

// park stores a stopped container's undecided data. It returns the paths that need no restore point.
func (pk *parking) park(ctx context.Context, c engine.Container) (parked []string) {
	if err := pk.deleteStale(ctx, c); err != nil {
		return nil
	}
	data, _ := pk.files.findData(ctx, c, schema.PathRulesOf(c.Labels).Discard) // the restore point reports this failure
	for _, p := range keepable(data) {
		isSafe, err := pk.parkPath(ctx, c, p)
		if err != nil {
			pk.files.log.Warn("failed to store data in a volume", "resource", c.Resource(), "path", p.Path, "error", err)
		} else if isSafe {
			parked = append(parked, p.Path)
		}
	}
	return parked
}

// parkPath returns false if the volume already exists. A restore has then created it, and is about to replace its files.
func (pk *parking) parkPath(ctx context.Context, c engine.Container, p written.Path) (isSafe bool, _ error) {
	module := c.Labels[engine.LabelModule]
	name := written.VolumeName(path.Base(c.Resource()), p.Path)
	_, existing, err := pk.volumes.findVolume(ctx, module, name)
	if err != nil {
		return false, err
	}
	if existing.Path != "" {
		return false, pk.fillIfEmpty(ctx, c, p, existing.Path)
	}
	if err := pk.sources.updateAndSaveNames(func(names map[string]string) { names[module+"/"+name] = c.ID }); err != nil {
		return false, err
	}
	if _, err := pk.volumes.ensureVolume(ctx, module, name); err != nil {
		return false, err
	}
	_, created, err := pk.volumes.findVolume(ctx, module, name)
	if err != nil {
		return false, err
	}
	if err := pk.fill(ctx, c, p, created.Path); err != nil {
		return false, errors.Join(err, pk.deleteVolume(ctx, module, name))
	}
	return true, nil
}

func (pk *parking) fillIfEmpty(ctx context.Context, c engine.Container, p written.Path, dir string) error {
	if !(layer.Volume{Dir: dir}).IsEmpty() {
		return nil
	}
	return pk.fill(ctx, c, p, dir)
}

func (pk *parking) fill(ctx context.Context, c engine.Container, p written.Path, dir string) error {
	if err := mirror.CheckSpace(dir, p.Bytes); err != nil {
		return err
	}
	return pk.files.storeUndecided(ctx, c, layer.Volume{Path: p.Path, Dir: dir}, schema.PathRulesOf(c.Labels).Discard)
}

// sourceOf returns the ID of the container whose data a volume parks, or "".
func (pk *parking) sourceOf(module, volume string) string { return pk.sources.all()[module+"/"+volume] }

// keep makes a volume that of an ordinary kept path.
func (pk *parking) keep(module, volume string) error {
	if pk.sourceOf(module, volume) == "" {
		return nil
	}
	return pk.sources.updateAndSaveNames(func(names map[string]string) { delete(names, module+"/"+volume) })
}

// deleteStale deletes the volumes whose data is in a container, because it has inherited from them, or its removal was interrupted.
func (pk *parking) deleteStale(ctx context.Context, c engine.Container) error {
	for key, source := range pk.sources.all() {
		startup, _ := pk.files.readStartup(c.ID)
		module, name, _ := strings.Cut(key, "/")
		if source != c.ID && source != startup.Sources[name] {
			continue
		}
		if err := pk.deleteVolume(ctx, module, name); err != nil {
			return err
		}
	}
	return nil
}

func (pk *parking) deleteVolume(ctx context.Context, module, name string) error {
	engineName, v, err := pk.volumes.findVolume(ctx, module, name)
	if err != nil {
		return err
	}
	if engineName != "" {
		if err := pk.volumes.deleteVolume(ctx, engineName, v); err != nil {
			return err
		}
	}
	return pk.keep(module, name)
}

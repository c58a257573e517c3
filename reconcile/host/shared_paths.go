package host

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"path"
	"slices"

	"github.com/mesh-control/mesh/internal/protocol/written"
	"github.com/mesh-control/mesh/internal/subpath"
	"github.com/mesh-control/mesh/reconcile/host/engine"
	"github.com/mesh-control/mesh/reconcile/host/internal/layer"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/copies"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/workerpaths"
	"github.com/mesh-control/mesh/schema"
)

// pathSharing gives a worker that is being created the kept paths of their owners. See package workerpaths.
type pathSharing struct {
	update *moduleUpdate
	worker *fileHandover
	image  layer.Opener
	data   []string // the undecided files of the worker's predecessor
	links  map[layer.Volume][]string
}

// ownerAccess describes how an owner gets the files of a kept path. It is zero if the owner does not use the volume.
type ownerAccess struct {
	mounted, carried bool
	layer.Sharing    // if carried
}

// startHandover returns a container's handover, which a worker may have started already.
func (u *moduleUpdate) startHandover(ctx context.Context, w DesiredResource) (*fileHandover, error) {
	if started, found := u.handovers.Load(w.ID); found {
		return started.(*fileHandover), nil
	}
	handover, err := u.factory.startFileHandover(ctx, u.modulePlan, w, u.suspend)
	if err != nil {
		return nil, err
	}
	u.handovers.Store(w.ID, handover)
	return handover, nil
}

// shareKeptPaths adds the mounts of the shared paths to a handover. Call addLinks once the container has its own files.
func (u *moduleUpdate) shareKeptPaths(ctx context.Context, worker *fileHandover) (*pathSharing, error) {
	s := &pathSharing{update: u, worker: worker, links: map[layer.Volume][]string{}}
	rules := schema.PathRulesOf(worker.w.Labels)
	if len(rules.Shared) == 0 {
		return s, nil
	}
	if worker.old.ID != "" {
		if err := u.suspend(ctx, worker.old); err != nil { // or it could write files of its own after the survey
			return nil, err
		}
		survey, err := u.written.surveyData(ctx, worker.old, rules.Discard)
		if err != nil {
			return nil, err
		}
		s.data = survey.DataFiles()
	}
	image, done := u.openImage(ctx, worker.store.engineImageName(worker.w.Image), worker.w.ID, newImageRun)
	defer done()
	s.image = image
	for _, volume := range rules.Shared {
		if err := s.share(ctx, volume); err != nil {
			return nil, fmt.Errorf("share the volume %s: %w", volume, err)
		}
	}
	return s, nil
}

func (s *pathSharing) share(ctx context.Context, volume string) error {
	t := s.worker
	container, kept, ok := written.ParseVolumeName(volume)
	if isKeepable := ok && written.CheckKeepable(kept) == nil; !isKeepable {
		return nil
	}
	owner := s.update.module + "/" + container
	access, err := s.findAccess(ctx, owner, volume, kept)
	if err != nil {
		return err
	}
	v := layer.Volume{Path: kept, Dir: t.dirs[volume]}
	linked := slices.DeleteFunc(slices.Clone(access.Linked), func(name string) bool { return t.w.ReadOnly || s.hasOwnFiles(name) })
	const declareVolume = `to share a directory, add a volume for it to the "mounts" of both in module.json`
	switch {
	case !access.mounted && !access.carried && !s.hasOwnFiles(kept):
	case access.mounted && !s.hasOwnFiles(kept):
		t.w.Mounts = append(slices.Clone(t.w.Mounts), schema.Mount{Volume: volume, Target: kept})
	case !access.carried, !t.w.ReadOnly && len(linked) < len(access.Linked):
		s.update.warn(fmt.Sprintf("%s has files of its own at %s, so it does not get those of %s; %s", t.w.ID, kept, owner, declareVolume))
	case access.HasCopies || len(linked) == 0:
		s.update.warn(fmt.Sprintf("%s does not get the files of %s at %s, apart from existing SQLite databases, because %[2]s has "+
			"its own copies; keep the data in a directory of its own, or if it needs none run mesh volume discard %s %[3]s",
			t.w.ID, owner, kept, copies.Original(t.w.ID)))
	}
	if len(linked) > 0 {
		t.w.Mounts = append(slices.Clone(t.w.Mounts), schema.Mount{Volume: volume, Target: v.WorkerTarget(), ReadOnly: access.ReadOnly})
		s.links[v] = linked
		t.linked = append(t.linked, linked...)
	}
	return nil
}

// hasOwnFiles reports whether a mount or link at a path would cover something of the worker's.
func (s *pathSharing) hasOwnFiles(name string) bool {
	t := s.worker
	isBelow := func(own string) bool { return subpath.Within(own, name) }
	for _, m := range t.parked {
		if (layer.Volume{Path: m.Target, Dir: t.dirs[m.Volume]}).Overlaps(name) {
			return true
		}
	}
	for _, v := range t.carried {
		if isBelow(v.Path) || subpath.Within(name, v.Path) {
			return true
		}
	}
	own := t.w.Resource
	own.Mounts = slices.DeleteFunc(slices.Concat(t.declared, own.Mounts), func(m schema.Mount) bool {
		return slices.Contains(schema.PathRulesOf(own.Labels).Shared, m.Volume)
	})
	return written.Covers(workerpaths.MountTargets(own), name) || slices.ContainsFunc(s.data, isBelow)
}

// findAccess returns how the owner's declared version gets a kept path. If that has yet to be created, and its predecessor may have
// files that the volume lacks, findAccess starts the owner's handover. The two containers can therefore start in either order.
func (s *pathSharing) findAccess(ctx context.Context, owner, volume, kept string) (ownerAccess, error) {
	u := s.update
	declared, _ := findResourceByID(u.resources, owner)
	containers, err := u.listContainers(ctx)
	if err != nil {
		return ownerAccess{}, err
	}
	v := layer.Volume{Path: kept, Dir: s.worker.dirs[volume]}
	for _, c := range containers {
		if c.Resource() == owner && !c.Next && !c.IsJob() && c.Labels[engine.LabelSpec] == declared.Spec {
			return s.readAccess(ctx, c, v)
		}
	}
	old := u.snapshot.containers[owner]
	isPending := declared.Type == schema.TypeContainer && slices.ContainsFunc(u.steps, func(step Step) bool { return step.ID == owner })
	switch {
	case isPending:
	case declared.ID != "" && old.ID != "":
		return s.readAccess(ctx, old, v)
	case v.Dir == "":
		return ownerAccess{}, nil
	default: // the owner has no copy
		mountable, err := v.PrepareMount(s.image)
		if err != nil {
			return ownerAccess{}, err
		}
		return newOwnerAccess(v, mountable, nil)
	}
	access, stays, err := s.readLastingAccess(ctx, old, v)
	if err != nil {
		return access, err
	}
	if stays {
		return access, nil
	}
	return s.prepareOwner(ctx, declared, volume, kept)
}

// readLastingAccess reports whether an owner's successor will get the same files in the same way. The owner can then keep running.
func (s *pathSharing) readLastingAccess(ctx context.Context, old engine.Container, v layer.Volume) (_ ownerAccess, stays bool, _ error) {
	access, err := s.readAccess(ctx, old, v)
	if err != nil {
		return access, false, err
	}
	if access.mounted {
		stays, err = v.PrepareMount(s.image)
		return access, stays, err
	}
	if !access.IsFile {
		return access, false, nil
	}
	next, err := v.FindSharing(nil)
	return access, slices.Equal(next.Linked, access.Linked), err
}

func (s *pathSharing) prepareOwner(ctx context.Context, owner DesiredResource, volume, kept string) (ownerAccess, error) {
	handover, err := s.update.startHandover(ctx, owner)
	if err != nil {
		return ownerAccess{}, err
	}
	if !slices.ContainsFunc(handover.w.Mounts, func(m schema.Mount) bool { return m.Volume == volume }) {
		return ownerAccess{}, nil
	}
	s.worker.dirs[volume] = handover.dirs[volume]
	v := layer.Volume{Path: kept, Dir: handover.dirs[volume]}
	return newOwnerAccess(v, !slices.Contains(handover.carried, v), nil)
}

func (s *pathSharing) readAccess(ctx context.Context, owner engine.Container, v layer.Volume) (ownerAccess, error) {
	if hasMount(owner, v, v.Path) {
		return ownerAccess{mounted: true}, nil
	}
	if !hasMount(owner, v, v.CarriedTarget()) {
		return ownerAccess{}, nil
	}
	survey, err := s.update.written.surveyPath(ctx, owner, v.Path)
	if err != nil {
		return ownerAccess{}, err
	}
	return newOwnerAccess(v, false, &survey.Layer)
}

func newOwnerAccess(v layer.Volume, mounted bool, owner *engine.Layer) (ownerAccess, error) {
	if mounted {
		return ownerAccess{mounted: true}, nil
	}
	sharing, err := v.FindSharing(owner)
	return ownerAccess{carried: true, Sharing: sharing}, err
}

func hasMount(c engine.Container, v layer.Volume, target string) bool {
	return v.Dir != "" && slices.ContainsFunc(c.Mounts, func(m engine.Mount) bool { return m.Source == v.Dir && path.Clean(m.Target) == target })
}

// addLinks links the worker's new container to the shared files.
func (s *pathSharing) addLinks(ctx context.Context, id string) error {
	for v, linked := range s.links {
		var archive bytes.Buffer
		if err := v.PackLinks(&archive, linked); err != nil {
			return err
		}
		if err := s.update.engine.Unpack(ctx, id, &archive); err != nil {
			return fmt.Errorf("link the files at %s into the new container: %w", v.Path, err)
		}
	}
	return nil
}

// isShared reports whether one of the module's containers is offered a volume.
func (p *modulePlan) isShared(volume string) bool {
	return slices.ContainsFunc(p.resources, func(w DesiredResource) bool { return slices.Contains(schema.PathRulesOf(w.Labels).Shared, volume) })
}

// sharesVolume reports whether the container is no job, and a worker is offered one of its volumes.
func (t *fileHandover) sharesVolume(v layer.Volume) bool {
	for name, dir := range t.dirs {
		if dir == v.Dir && t.w.run == "" && t.plan.isShared(name) {
			return true
		}
	}
	return false
}

// workersAt returns the containers that had another's volume mounted at a target when the update started.
func (p *modulePlan) workersAt(v layer.Volume, target string) (workers []engine.Container) {
	isPath := func(volume string) bool {
		_, kept, _ := written.ParseVolumeName(volume)
		return kept == v.Path
	}
	for _, c := range p.snapshot.containers {
		if hasMount(c, v, target) && slices.ContainsFunc(schema.PathRulesOf(c.Labels).Shared, isPath) {
			workers = append(workers, c)
		}
	}
	return workers
}

// withoutStoredVolumes returns an owner's predecessor without the carried volumes that an interrupted update has stored and given to
// a worker. Storing them again would undo the worker's writes.
func (p *modulePlan) withoutStoredVolumes(old engine.Container) engine.Container {
	if isSuspended := !old.Running() && old.Policy == "no" && old.Labels[engine.LabelRestart] != "no"; !isSuspended {
		return old
	}
	isNew := func(worker engine.Container) bool {
		return worker.Started.After(old.Finished) && worker.Labels[engine.LabelSpec] != p.release.findResource(worker.Resource()).Spec
	}
	old.Mounts = slices.DeleteFunc(slices.Clone(old.Mounts), func(m engine.Mount) bool {
		v := layer.Volume{Path: layer.PathOf(m), Dir: m.Source}
		return slices.ContainsFunc(p.workersAt(v, v.WorkerTarget()), isNew)
	})
	return old
}

// prepareForWorkers is [layer.Volume.PrepareMount] for a shared path that does not exist yet.
func (t *fileHandover) prepareForWorkers(v layer.Volume, image layer.Opener) (mountable bool, _ error) {
	if len(t.plan.workersAt(v, v.Path)) > 0 {
		return v.PrepareDirectory(image)
	}
	if err := v.PrepareDatabase(image); err != nil {
		return false, err
	}
	return v.PrepareEmptyDirectory(image)
}

// stopMountingWorkers stops the workers that still write to a volume whose files are about to be carried, as they are once a new image
// has files at the path.
func (t *fileHandover) stopMountingWorkers(ctx context.Context, v layer.Volume) error {
	for _, c := range t.plan.workersAt(v, v.Path) {
		if next, _ := findResourceByID(t.plan.resources, c.Resource()); next.ID == "" || next.Spec == c.Labels[engine.LabelSpec] {
			continue
		}
		// The update may have replaced it already.
		if err := t.stop(ctx, c); err != nil && !errors.Is(err, engine.ErrNotFound) {
			return err
		}
	}
	return nil
}

package host

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/protocol/written"
	"github.com/mesh-control/mesh/internal/shortlist"
	"github.com/mesh-control/mesh/internal/subpath"
	"github.com/mesh-control/mesh/reconcile/host/engine"
	"github.com/mesh-control/mesh/reconcile/host/internal/layer"
	"github.com/mesh-control/mesh/reconcile/host/internal/mirror"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/copies"
	"github.com/mesh-control/mesh/schema"
)

// fileHandover brings the files of kept paths and of new volumes into a container that is being created. See package layer.
type fileHandover struct {
	*containerFactory
	plan     *modulePlan
	stop     stopFunc
	w        DesiredResource
	old      engine.Container  // the predecessor; zero if there is none
	declared []schema.Mount    // with the image's volumes
	dirs     map[string]string // of the module's volumes, by each of their names
	carried  []layer.Volume
	parked   []schema.Mount // see [parking]
	linked   []string       // the paths at which a worker gets a link to another container's file
	outdated []string       // see [layer.Overlap]
	hidden   []string
	taken    []string // the predecessor's paths that have been copied
	notes    []string // for the operator

	applicationCopies map[layer.Volume]*engine.Layer // see [layer.PackOptions.Application]
}

// stopFunc stops a container so that a rollback can start it again. A job has no predecessor, and passes nil.
type stopFunc func(context.Context, engine.Container) error

// startFileHandover stops the predecessor if its files must be copied. Create the container from the result's w, which has
// the mounts of the kept paths, and then call finish.
func (f *containerFactory) startFileHandover(ctx context.Context, p *modulePlan, w DesiredResource, stop stopFunc) (*fileHandover, error) {
	t := &fileHandover{containerFactory: f, plan: p, stop: stop, w: w, old: p.snapshot.containers[w.ID]}
	t.applicationCopies = map[layer.Volume]*engine.Layer{}
	if t.old.ID == "" {
		t.old = p.snapshot.previous[w.ID]
	}
	image, err := f.engine.InspectImage(ctx, f.store.engineImageName(w.Image))
	if err != nil {
		return nil, err
	}
	t.declared = slices.Concat(w.Mounts, imageVolumeMounts(w.Resource, image))
	if t.old.ID != "" {
		if err := f.written.parking.deleteStale(ctx, t.old); err != nil {
			return nil, err
		}
	}
	if err := t.locateVolumes(ctx); err != nil {
		return nil, err
	}
	kept, err := t.separateParked(t.keptMounts())
	if err != nil {
		return nil, err
	}
	if err := t.recordNewVolumes(slices.Concat(t.declared, kept)); err != nil {
		return nil, err
	}
	if err := f.written.storeCarriedFiles(ctx, p, p.withoutStoredVolumes(t.old), stop); err != nil {
		return nil, err
	}
	if err := (directoryHandover{t}).prepare(ctx); err != nil {
		return nil, err
	}
	if len(kept) == 0 {
		return t, nil
	}
	return t, t.addKeptMounts(ctx, kept)
}

func (t *fileHandover) locateVolumes(ctx context.Context) error {
	volumes, err := t.volumeStore.listVolumes(ctx, nil)
	if err != nil {
		return err
	}
	t.dirs = map[string]string{}
	for _, v := range volumes {
		for _, name := range v.Names() {
			if v.Module == schema.ModuleOf(t.w.ID) {
				t.dirs[name] = v.Path
			}
		}
	}
	return nil
}

// keptMounts returns the container's kept volumes that exist, and those that its rules add.
func (t *fileHandover) keptMounts() (kept []schema.Mount) {
	rules := schema.PathRulesOf(t.w.Labels)
	owner := cmp.Or(rules.Container, path.Base(copies.Original(t.w.ID)))
	for _, name := range slices.Sorted(maps.Keys(t.dirs)) {
		container, target, ok := written.ParseVolumeName(name)
		isDeclared := slices.ContainsFunc(t.w.Mounts, func(m schema.Mount) bool { return path.Clean(m.Target) == target })
		if ok && container == owner && !isDeclared && !slices.Contains(rules.Discard, target) && written.CheckKeepable(target) == nil {
			kept = append(kept, schema.Mount{Volume: name, Target: target})
		}
	}
	for _, target := range rules.Keep {
		covered := slices.ContainsFunc(slices.Concat(t.declared, kept), func(m schema.Mount) bool { return subpath.Within(target, m.Target) })
		if !covered && written.CheckKeepable(target) == nil {
			kept = append(kept, schema.Mount{Volume: written.VolumeName(owner, target), Target: target})
		}
	}
	return kept
}

// recordNewVolumes notes the volumes that no working version has used yet. Only those may be overwritten with a predecessor's
// files, even if a release job or a failed attempt has written to them.
func (t *fileHandover) recordNewVolumes(mounts []schema.Mount) error {
	if t.releases.get(schema.ModuleOf(t.w.ID)) == nil && t.old.ID == "" {
		return nil
	}
	return t.written.newVolumes.updateAndSaveNames(func(names map[string]string) {
		for _, m := range mounts {
			if m.Volume != "" && t.dirs[m.Volume] == "" {
				names[schema.ModuleOf(t.w.ID)+"/"+m.Volume] = m.Target
			}
		}
	})
}

func (wf *writtenFiles) forgetNewVolumes(module string) error {
	return wf.newVolumes.updateAndSaveNames(func(names map[string]string) {
		maps.DeleteFunc(names, func(key, _ string) bool { return strings.HasPrefix(key, module+"/") })
	})
}

func (t *fileHandover) addKeptMounts(ctx context.Context, kept []schema.Mount) error {
	for _, m := range kept {
		if _, err := t.volumeStore.ensureVolume(ctx, schema.ModuleOf(t.w.ID), m.Volume); err != nil {
			return err
		}
	}
	if err := t.locateVolumes(ctx); err != nil {
		return err
	}
	probe, err := t.engine.Create(ctx, t.probeDefinition(t.store.engineImageName(t.w.Image), t.w.ID, t.w.run))
	if err != nil {
		return err
	}
	for i, m := range kept {
		if kept[i].Target, err = t.prepareKeptVolume(ctx, m, probe); err != nil {
			err = fmt.Errorf("keep %s: %w", m.Target, err)
			break
		}
	}
	t.w.Mounts = slices.Concat(t.w.Mounts, kept)
	return errors.Join(err, t.engine.RemoveWithVolumes(ctx, probe))
}

// prepareKeptVolume returns the target at which to mount it.
func (t *fileHandover) prepareKeptVolume(ctx context.Context, m schema.Mount, probe string) (string, error) {
	if link, target := t.engine.FindLink(ctx, probe, m.Target); link != "" { // the container's changes have the real path
		return "", fmt.Errorf("%s is a link in the image; run mesh volume discard for this path, and mesh volume add for %s",
			link, target+strings.TrimPrefix(m.Target, link))
	}
	if t.old.ID != "" { // two containers must not write to one volume
		if err := t.stop(ctx, t.old); err != nil {
			return "", err
		}
	}
	if err := t.fill(ctx, m, t.written.storeFiles); err != nil {
		return "", err
	}
	v := layer.Volume{Path: m.Target, Dir: t.dirs[m.Volume]}
	mountable, err := v.PrepareMount(t.written.opener(ctx, probe))
	if err != nil {
		return "", err
	}
	if !mountable && t.w.Labels[copies.LabelShares] != "" {
		if mountable, err = v.PrepareEmptyDirectory(t.written.opener(ctx, probe)); err != nil {
			return "", err
		}
	}
	if !mountable && t.w.run == "" && t.plan.isShared(m.Volume) {
		if mountable, err = t.prepareForWorkers(v, t.written.opener(ctx, probe)); err != nil {
			return "", err
		}
	}
	if !mountable && t.w.run != "" {
		if mountable, err = t.written.prepareLikeApplication(ctx, t.w.Resource, v, t.written.opener(ctx, probe)); err != nil {
			return "", err
		}
	}
	if t.applicationCopies[v], err = t.written.readApplicationCopies(ctx, t.w.Resource, v); err != nil {
		return "", err
	}
	if err := t.written.exposeNewDatabases(ctx, schema.ModuleOf(t.w.ID), m.Volume, v, t.applicationCopies[v]); err != nil {
		return "", err
	}
	hasFile := slices.ContainsFunc(t.w.Files, func(f schema.ContainerFile) bool { return subpath.Within(f.Target, v.Path) })
	isImageVolume := slices.ContainsFunc(t.declared, func(other schema.Mount) bool { return other.Target == v.Path })
	if (mountable && !hasFile && t.applicationCopies[v] == nil) || isImageVolume {
		return v.Path, nil
	}
	if err := t.stopMountingWorkers(ctx, v); err != nil {
		return "", err
	}
	if _, err := t.compareWithImage(v, t.written.opener(ctx, probe)); err != nil {
		return "", err
	}
	t.carried = append(t.carried, v)
	return v.CarriedTarget(), nil
}

// compareWithImage notes the volume's files that lose or win against the new image's, and saves the losers in a restore point.
func (t *fileHandover) compareWithImage(v layer.Volume, image layer.Opener) (layer.Overlap, error) {
	if v.IsEmpty() {
		return layer.Overlap{}, nil
	}
	overlap, err := v.Compare(image)
	if err != nil {
		return overlap, err
	}
	t.outdated = append(t.outdated, overlap.Outdated...)
	for _, name := range overlap.Hidden {
		if !slices.ContainsFunc(t.w.Files, func(f schema.ContainerFile) bool { return path.Clean(f.Target) == name }) {
			t.hidden = append(t.hidden, name)
		}
	}
	if len(overlap.Outdated) == 0 || t.w.run != "" || t.written.skipsPoint(t.old) {
		return overlap, nil
	}
	tree := written.Path{Resource: t.w.ID, Files: len(overlap.Outdated), Bytes: overlap.OutdatedBytes}
	err = t.written.points().SaveTree(newPoint(t.plan.declaration, t.plan.module), tree, func(dir string) error {
		return v.CopyFiles(overlap.Outdated, dir)
	})
	if err != nil { // a rollback must work on a full disk, and the old image's start-up can write them again
		t.log.Warn("failed to save the files that a new image replaces", "resource", t.w.ID, "error", err)
	}
	return overlap, nil
}

// describeHidden returns a warning if data covers files that the new image has changed, or "".
func (t *fileHandover) describeHidden() string {
	if len(t.hidden) == 0 {
		return ""
	}
	return fmt.Sprintf("%s keeps its own %s, which the new image has changed; to get the image's version, delete the file with mesh exec before the next deploy",
		t.w.ID, shortlist.Join(slices.Compact(slices.Sorted(slices.Values(t.hidden))), ", ", 5))
}

// storeFunc copies a container's surveyed files into a volume.
type storeFunc func(context.Context, engine.Container, layer.Volume, layer.Survey) error

func (wf *writtenFiles) mergeFiles(ctx context.Context, c engine.Container, v layer.Volume, survey layer.Survey) error {
	return v.Merge(survey.Layer, wf.opener(ctx, c.ID))
}

// fill copies what the predecessor has written at a mount's target into the volume, unless that has data of its own.
func (t *fileHandover) fill(ctx context.Context, m schema.Mount, store storeFunc) error {
	v := layer.Volume{Path: path.Clean(m.Target), Dir: t.dirs[m.Volume]}
	isNew := t.written.newVolumes.all()[t.plan.module+"/"+m.Volume] != ""
	isNew = isNew && len(t.plan.workersAt(v, v.Path))+len(t.plan.workersAt(v, v.WorkerTarget())) == 0 // an interrupted update has filled it
	if t.old.ID == "" || v.Dir == "" || written.Covers(mountedPaths(t.old, t.written.mountedFiles(t.old)), v.Path) || (!isNew && !v.IsEmpty()) {
		return nil
	}
	if slices.Contains(layer.Carried(t.old), v) {
		return nil
	}
	if err := t.stop(ctx, t.old); err != nil {
		return err
	}
	survey, err := t.written.surveyPath(ctx, t.old, v.Path)
	if err != nil {
		return err
	}
	if !survey.HasChangesAt(v.Path) {
		return nil
	}
	complete := true
	if copies.IsAdded(t.w.ID) { // the volume has the files of the earlier copies, which may be using them
		survey.Layer, complete = v.WithoutCollisions(survey.Layer)
		store = t.written.mergeFiles
	}
	if err := mirror.CheckSpace(v.Dir, survey.Bytes()); err != nil {
		return faultError{err, schema.Fault{Reason: schema.FaultDiskFull}}
	}
	if complete { // otherwise the files also go into a restore point
		t.taken = append(t.taken, v.Path)
	}
	return store(ctx, t.old, v, survey)
}

// finish completes the files of the new container, which has not started.
func (t *fileHandover) finish(ctx context.Context, id string) error {
	for _, m := range t.declared {
		if t.old.ID == "" || m.Volume == "" || m.ReadOnly || m.Disposable {
			continue
		}
		if t.dirs[m.Volume] == "" {
			if err := t.locateVolumes(ctx); err != nil {
				return err
			}
		}
		if err := t.fill(ctx, m, t.written.mergeFiles); err != nil {
			return fmt.Errorf("fill the volume %s: %w", m.Volume, err)
		}
	}
	for _, v := range t.carried {
		if err := t.carryInto(ctx, id, v, layer.PackOptions{Application: t.applicationCopies[v], Shared: t.sharesVolume(v)}); err != nil {
			return fmt.Errorf("copy the kept path %s into the new container: %w", v.Path, err)
		}
	}
	return nil
}

func (t *fileHandover) carryInto(ctx context.Context, id string, v layer.Volume, options layer.PackOptions) error {
	if v.IsEmpty() {
		return nil
	}
	options.Omit = t.outdated
	options.Mounted = map[string]string{}
	for i, f := range t.w.Files {
		options.Mounted[path.Clean(f.Target)] = t.containerFiles.containerFileSourcePath(t.w, i)
	}
	if options.Mounted[v.Path] != "" { // this also works with a read-only root
		return v.Pack(io.Discard, options)
	}
	reader, writer := io.Pipe()
	packed := make(chan error, 1)
	go func() {
		err := v.Pack(writer, options)
		writer.CloseWithError(err)
		packed <- err
	}()
	err := t.engine.Unpack(ctx, id, reader)
	reader.Close()
	return cmp.Or(err, <-packed)
}

// storeCarriedFiles stops a container that carries files, and copies them into their volumes.
func (wf *writtenFiles) storeCarriedFiles(ctx context.Context, p *modulePlan, c engine.Container, stop stopFunc) error {
	if len(layer.Carried(c)) == 0 {
		return nil
	}
	if err := stop(ctx, c); err != nil {
		return err
	}
	err := wf.copyCarriedFiles(ctx, c)
	if isRemoved := len(p.resources) == 0; isRemoved && wf.skipsPoint(c) && faultOf(err).Reason == schema.FaultDiskFull {
		return nil // mesh rm --no-backup must work on a full disk
	}
	return err
}

func (wf *writtenFiles) copyCarriedFiles(ctx context.Context, c engine.Container) error {
	for _, v := range layer.Carried(c) {
		survey, err := wf.surveyPath(ctx, c, v.Path)
		if err == nil {
			err = wf.storeFiles(ctx, c, v, survey)
		}
		if err != nil {
			return fmt.Errorf("store the kept path %s of %s: %w", v.Path, c.Resource(), err)
		}
	}
	return nil
}

func (wf *writtenFiles) opener(ctx context.Context, id string) layer.Opener {
	return func(name string) (io.ReadCloser, error) { return wf.engine.OpenPath(ctx, id, name) }
}

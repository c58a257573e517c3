package host

import (
	"context"
	"errors"
	"os"
	"slices"

	"github.com/mesh-control/mesh/internal/clock"
	"github.com/mesh-control/mesh/internal/protocol/ownmodules"
	"github.com/mesh-control/mesh/internal/protocol/written"
	"github.com/mesh-control/mesh/reconcile/host/engine"
	"github.com/mesh-control/mesh/reconcile/host/internal/appdata"
	"github.com/mesh-control/mesh/reconcile/host/internal/layer"
	"github.com/mesh-control/mesh/schema"
)

// engineTrees have no files of the application.
var engineTrees = []string{"/dev", "/proc", "/sys", "/.mesh"}

// layerSaver writes the restore points for a container that is about to be removed: one for its data, and one for its other files.
type layerSaver struct {
	files     *writtenFiles
	container engine.Container
	point     written.Point // the fields that the points share
	discarded []string
	stored    []string // the paths that a volume, a successor or a point has
	// undone is set if the container's predecessor resumes, which still has the files that were copied from it.
	undone  bool
	unsaved []written.Path // the data that save has failed to save
}

func newPoint(d schema.Declaration, module string) written.Point {
	return written.Point{Module: module, Epoch: d.Epoch, Generation: d.Generation, Time: clock.Now().UTC()}
}

func (wf *writtenFiles) newSaver(d schema.Declaration, c engine.Container) *layerSaver {
	return &layerSaver{files: wf, container: c, point: newPoint(d, c.Labels[engine.LabelModule]), discarded: schema.PathRulesOf(c.Labels).Discard}
}

// saveDataAndRemove saves a container's files, and then removes it. If they cannot be saved, the container stays under another
// name. The update continues either way, because a rollback must work on a full disk.
func (u *moduleUpdate) saveDataAndRemove(ctx context.Context, c engine.Container) error {
	u.logKeeper.retainLog(ctx, c)
	if u.written.skipsPoint(c) && len(u.resources) == 0 { // mesh rm --no-backup must be able to delete the volumes
		if err := u.written.unsaved.discard(ctx, u.listing.unsaved); err != nil {
			return err
		}
	}
	if u.written.skipsPoint(c) || c.Next || ownmodules.Has(u.module) {
		return u.written.removeContainer(ctx, c)
	}
	saver := u.written.newSaver(u.declaration, c)
	if successor, declared := findResourceByID(u.resources, c.Resource()); declared {
		saver.discarded = schema.PathRulesOf(successor.Labels).Discard
		saver.stored = u.written.takenFrom(c)
		previous, exists := u.snapshot.previous[c.Resource()]
		saver.undone = exists && previous.ID != c.ID && previous.Labels[engine.LabelSpec] == successor.Spec
	} else if u.stopsOnlyCopy(c) {
		saver.stored = u.written.parking.park(ctx, c)
	}
	if err := saver.save(ctx); err != nil {
		return u.written.unsaved.retain(ctx, saver, err)
	}
	return u.written.removeContainer(ctx, c)
}

func (wf *writtenFiles) takenFrom(c engine.Container) []string {
	value, _ := wf.taken.Load(c.ID)
	paths, _ := value.([]string)
	return paths
}

// removeContainer removes a container and the records of its files.
func (wf *writtenFiles) removeContainer(ctx context.Context, c engine.Container) error {
	if err := wf.engine.Remove(ctx, c.ID); err != nil {
		return err
	}
	wf.noPoint.Delete(c.ID)
	wf.taken.Delete(c.ID)
	wf.setFoundData(c.ID, nil)
	_ = os.Remove(wf.startupFile(c.ID)) // an older host has written none
	return nil
}

// save can be repeated after a failure.
func (s *layerSaver) save(ctx context.Context) error {
	survey, err := s.files.surveyData(ctx, s.container, slices.Concat(s.discarded, s.stored))
	if errors.Is(err, engine.ErrNotFound) {
		return nil
	}
	if err != nil {
		return err
	}
	inherited := survey.Startup.Inherited
	if s.undone {
		survey.Startup.Inherited = nil
	}
	s.unsaved = keepable(withResource(survey.FindData(), s.container))
	if !s.undone {
		for _, key := range withResource(survey.FindKeys(s.unsaved), s.container) {
			key.Startup = false // no successor has it, so it is saved and reported like any data
			s.unsaved = append(s.unsaved, key)
		}
	}
	if err := s.saveData(ctx); err != nil {
		return err
	}
	s.stored = slices.Concat(s.stored, written.Names(s.unsaved))
	keys := withResource(survey.FindPossibleKeys(s.unsaved), s.container)
	if s.undone || !survey.Served {
		keys = nil
	}
	s.unsaved = nil
	return s.saveOtherFiles(ctx, inherited, keys)
}

func (s *layerSaver) saveData(ctx context.Context) error {
	if len(s.unsaved) == 0 {
		return nil
	}
	point := s.point
	point.Paths = s.unsaved
	return s.files.points().Save(point, func(v layer.Volume) error { return s.files.storeUndecided(ctx, s.container, v, s.discarded) })
}

func (s *layerSaver) saveOtherFiles(ctx context.Context, inherited []string, keys []written.Path) error {
	c := s.container
	if c.Started.IsZero() {
		return nil
	}
	skipped := slices.Concat(s.discarded, engineTrees, disposableVMPaths(s.files.node.currentDeclaration(), c.Resource()))
	changes, err := s.files.readLayer(ctx, c, func(name, _ string, _ bool) bool { return written.Covers(skipped, name) })
	if err != nil {
		return err
	}
	names := layer.Names{}
	copied := slices.Concat(carriedPaths(c), inherited)
	stored := s.stored
	if !s.undone {
		stored = slices.Concat(stored, carriedPaths(c))
	}
	selection := layer.Select(changes, func(file engine.Change) bool {
		isStored := written.Covers(stored, file.Path) && !names.InRebuiltDirectory(file.Path, changes.WorkingDir)
		isInPredecessor := s.undone && written.Covers(copied, file.Path) && file.Modified.Before(changes.Created)
		return isStored || isInPredecessor
	})
	point := s.point
	point.HasData = len(stored) > 0 || slices.ContainsFunc(c.Mounts, func(m engine.Mount) bool {
		return m.Writable && s.files.mountedFiles(c)[m.Target] == ""
	})
	return s.files.points().SaveIgnored(point, appdata.IgnoredFiles{Resource: c.Resource(), Selection: selection, Keys: keys, Open: s.files.opener(ctx, c.ID)})
}

func (wf *writtenFiles) points() appdata.WrittenPoints {
	return appdata.WrittenPoints{StateDir: wf.layout.State}
}

// saveChangedKeys compares the start-up files of a module's working containers with those of their predecessors.
func (wf *writtenFiles) saveChangedKeys(ctx context.Context, p *modulePlan, containers []engine.Container) {
	successors := map[string]layer.Opener{}
	for _, c := range containers {
		successors[c.Resource()] = wf.opener(ctx, c.ID)
	}
	if err := wf.points().SaveChangedKeys(newPoint(p.declaration, p.module), successors); err != nil {
		wf.log.Warn("failed to compare the start-up files of two containers", "module", p.module, "error", err)
	}
}

package host

import (
	"context"
	"errors"
	"maps"
	"os"
	"slices"
	"time"

	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/protocol/ownmodules"
	"github.com/mesh-control/mesh/internal/protocol/written"
	"github.com/mesh-control/mesh/internal/subpath"
	"github.com/mesh-control/mesh/reconcile/host/engine"
	"github.com/mesh-control/mesh/reconcile/host/internal/layer"
	"github.com/mesh-control/mesh/schema"
)

// mountedFiles maps the targets of a container's writable "files" to their sources. They are replaced with the container.
func (wf *writtenFiles) mountedFiles(c engine.Container) map[string]string {
	sources := map[string]string{}
	for _, m := range c.Mounts {
		if m.Writable && subpath.Within(m.Source, wf.layout.Path(containerFilesPath)) {
			sources[m.Target] = m.Source
		}
	}
	return sources
}

func mountedPaths(c engine.Container, except map[string]string) (targets []string) {
	for _, m := range c.Mounts {
		if except[m.Target] == "" {
			targets = append(targets, m.Target)
		}
	}
	return targets
}

func carriedPaths(c engine.Container) (paths []string) {
	for _, v := range layer.Carried(c) {
		paths = append(paths, v.Path)
	}
	return paths
}

// skipFunc selects the paths that [engine.Engine.WalkLayer] omits.
type skipFunc func(name, workingDir string, isDir bool) bool

// readLayer lists what would be deleted with a container.
func (wf *writtenFiles) readLayer(ctx context.Context, c engine.Container, skip skipFunc) (engine.Layer, error) {
	changes, err := wf.engine.WalkLayer(ctx, c.ID, func(name, workingDir string, isDir bool) bool {
		return skip(name, workingDir, isDir) || slices.ContainsFunc(c.Mounts, func(m engine.Mount) bool { return subpath.Within(name, m.Target) })
	})
	if err != nil {
		return changes, err
	}
	for target, source := range wf.mountedFiles(c) {
		if info, err := os.Stat(source); err == nil && !skip(target, changes.WorkingDir, false) {
			changes.Changes = append(changes.Changes, engine.Change{Path: target, Size: info.Size(), Modified: info.ModTime(), Source: source})
		}
	}
	return changes, nil
}

// survey adds the record of a container's start to its changes.
func (wf *writtenFiles) survey(ctx context.Context, c engine.Container, skip skipFunc) (layer.Survey, error) {
	changes, err := wf.readLayer(ctx, c, skip)
	if err != nil {
		return layer.Survey{}, err
	}
	startup, recorded := wf.readStartup(c.ID)
	startup.MarkInherited(changes)
	starting := recorded && time.Since(c.Started) < maxStartup
	neverServed := c.Started.IsZero() || (startup.Ready.IsZero() && (starting || hasFinished(c)))
	if neverServed {
		startup.Ready = time.Now()
	} else if startup.Ready.IsZero() {
		startup.Ready = changes.Created.Add(assumedStartup)
	}
	survey := layer.Survey{Layer: changes, Startup: startup, Started: c.Started, Served: !neverServed}
	survey.Single = slices.Collect(maps.Keys(wf.mountedFiles(c)))
	opened := 0
	survey.Header = func(name string) []byte {
		opened++
		if opened > maxHeaders {
			return nil
		}
		if header, ok := layer.ReadChangedHeader(changes, name); ok {
			return header
		}
		return wf.opener(ctx, c.ID).ReadHeader(name)
	}
	return survey, nil
}

// surveyPath covers all files at a path.
func (wf *writtenFiles) surveyPath(ctx context.Context, c engine.Container, dir string) (layer.Survey, error) {
	return wf.survey(ctx, c, func(name, _ string, _ bool) bool {
		return !subpath.Within(dir, name) && !written.Covers([]string{dir}, name)
	})
}

// surveyData covers the files that may be data, apart from the settled paths.
func (wf *writtenFiles) surveyData(ctx context.Context, c engine.Container, settled []string) (layer.Survey, error) {
	if ownmodules.Has(c.Labels[engine.LabelModule]) {
		return layer.Survey{}, nil
	}
	settled = slices.Concat(settled, carriedPaths(c), disposableVMPaths(wf.node.currentDeclaration(), c.Resource()))
	names := layer.Names{}
	return wf.survey(ctx, c, func(name, dir string, isDir bool) bool {
		return names.Skips(name, dir, isDir) || written.Covers(settled, name)
	})
}

// findData returns the data and the keys that would be lost with a container, apart from the settled paths.
func (wf *writtenFiles) findData(ctx context.Context, c engine.Container, settled []string) ([]written.Path, error) {
	survey, err := wf.surveyData(ctx, c, settled)
	if err != nil {
		return nil, err
	}
	return withResource(dataAndKeys(survey), c), nil
}

func dataAndKeys(survey layer.Survey) []written.Path {
	data := survey.FindData()
	return append(data, survey.FindKeys(data)...)
}

// hasMoreThanKeys reports whether a container may still be writing to some of the paths.
func hasMoreThanKeys(paths []written.Path) bool {
	return slices.ContainsFunc(paths, func(p written.Path) bool { return !p.Startup })
}

// describeData is findData for the controller. If there is data, it adds the other files that may be its keys.
func (wf *writtenFiles) describeData(ctx context.Context, c engine.Container, settled []string) ([]written.Path, error) {
	survey, err := wf.surveyData(ctx, c, settled)
	if err != nil {
		return nil, err
	}
	data := dataAndKeys(survey)
	d := wf.node.currentDeclaration()
	hasCopies := d != nil && slices.ContainsFunc(d.Resources, func(r schema.Resource) bool { return isAddedCopyOf(r.ID, c.Resource()) })
	for i, p := range data {
		data[i].Storable = !hasCopies && written.CheckKeepable(p.Path) == nil
	}
	if hasMoreThanKeys(data) {
		data = append(data, survey.FindPossibleKeys(data)...)
	}
	return withResource(data, c), nil
}

func withResource(paths []written.Path, c engine.Container) []written.Path {
	for i := range paths {
		paths[i].Resource = c.Resource()
	}
	return paths
}

// keepable omits the paths that no volume can hold. Their files are saved with the ignored ones.
func keepable(paths []written.Path) []written.Path {
	return slices.DeleteFunc(slices.Clone(paths), func(p written.Path) bool { return written.CheckKeepable(p.Path) != nil })
}

// storeFiles makes a volume hold the surveyed files of a stopped or paused container.
func (wf *writtenFiles) storeFiles(ctx context.Context, c engine.Container, v layer.Volume, survey layer.Survey) error {
	image, done := wf.openImage(ctx, c.Image, c.Resource(), oldImageRun)
	defer done()
	err := v.Store(survey, wf.opener(ctx, c.ID), image)
	if errors.Is(err, layer.ErrNoOrigins) && ctx.Err() == nil { // no data is lost, and a deploy names the files that it hides
		wf.log.Warn("failed to compare stored files with their image", "resource", c.Resource(), "error", err)
		return nil
	}
	return err
}

// storeUndecided is storeFiles for a path that no operator has chosen. It omits the settled paths, and the packages and caches that
// would cover another version's.
func (wf *writtenFiles) storeUndecided(ctx context.Context, c engine.Container, v layer.Volume, settled []string) error {
	survey, err := wf.surveyPath(ctx, c, v.Path)
	if err != nil {
		return err
	}
	settled = slices.Concat(settled, carriedPaths(c))
	names := layer.Names{}
	survey.Changes = slices.DeleteFunc(survey.Changes, func(file engine.Change) bool {
		return written.Covers(settled, file.Path) || names.InRebuiltDirectory(file.Path, survey.WorkingDir)
	})
	return wf.storeFiles(ctx, c, v, survey)
}

// makeStagingDirectory returns an empty directory, if the disk has room for some bytes. The caller removes it.
func (wf *writtenFiles) makeStagingDirectory(bytes int64) (string, error) {
	parent := wf.layout.statePath(stagingDirectory)
	if err := os.MkdirAll(parent, 0o700); err != nil {
		return "", err
	}
	if err := files.CheckFreeSpace(parent, bytes); err != nil {
		return "", err
	}
	return os.MkdirTemp(parent, "files-")
}

package host

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/protocol/written"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/host/engine"
	"github.com/mesh-control/mesh/reconcile/host/internal/appdata"
	"github.com/mesh-control/mesh/reconcile/host/internal/layer"
	"github.com/mesh-control/mesh/reconcile/host/internal/mirror"
	"github.com/mesh-control/mesh/schema"
)

// backupExport copies the data that a backup needs out of a module's containers. The controller names undecided data like a kept
// path's volume, so that a restore keeps it.
type backupExport struct {
	files *writtenFiles
	in    command.BackupIn
	dir   string // for the copies of undecided data; "" if the caller needs none
	out   appdata.Exported
}

// exportFiles implements [appdata.Runner.BeforeSave].
func (wf *writtenFiles) exportFiles(ctx context.Context, in command.BackupIn, dir string) (appdata.Exported, error) {
	export := backupExport{files: wf, in: in, dir: dir, out: appdata.Exported{Volumes: map[string]string{}}}
	err := export.run(ctx)
	return export.out, err
}

// refreshCarriedFiles brings the volumes of carried files up to date. It returns the cause if it has copied from a running container.
func (wf *writtenFiles) refreshCarriedFiles(ctx context.Context, in command.BackupIn) (api.LiveCause, error) {
	out, err := wf.exportFiles(ctx, in, "")
	return out.Live, err
}

func (e *backupExport) run(ctx context.Context) error {
	isKept := func(part command.BackupPart) bool {
		_, _, ok := written.ParseVolumeName(part.Name)
		return ok
	}
	if e.files.engine == nil || !slices.ContainsFunc(e.in.Parts, isKept) {
		return nil
	}
	unlock, err := e.files.runners.Lock(ctx, e.in.Module)
	if err != nil {
		return err
	}
	defer unlock()
	containers, err := e.files.currentContainers(ctx, e.in.Module)
	if err != nil {
		return err
	}
	for _, c := range containers {
		if err := e.exportContainer(ctx, c); err != nil {
			return err
		}
	}
	return nil
}

func (e *backupExport) exportContainer(ctx context.Context, c engine.Container) error {
	undecided, err := e.prepareUndecided(ctx, c)
	if err != nil {
		return err
	}
	store := func(ctx context.Context) error {
		for _, v := range undecided {
			if err := e.files.storeUndecided(ctx, c, v, schema.PathRulesOf(c.Labels).Discard); err != nil {
				return err
			}
		}
		return e.files.copyCarriedFiles(ctx, c)
	}
	switch {
	case len(layer.Carried(c))+len(undecided) == 0 || !c.Running():
	case e.in.PauseSeconds <= 0:
		e.out.Live = api.LivePauseOff
	default:
		err := e.files.engine.WhilePaused(ctx, []string{c.ID}, seconds(e.in.PauseSeconds), store)
		if err == nil {
			return nil
		}
		e.files.log.Warn("failed to copy the container's files during a pause; copying them while it runs", "module", e.in.Module, "error", err)
		e.out.Live = appdata.LiveCause(err)
	}
	return store(ctx)
}

// prepareUndecided creates a directory for each part whose files are only in the container.
func (e *backupExport) prepareUndecided(ctx context.Context, c engine.Container) (volumes []layer.Volume, _ error) {
	if e.dir == "" {
		return nil, nil
	}
	if err := e.files.parking.deleteStale(ctx, c); err != nil {
		return nil, err
	}
	inVolumes := slices.Concat(mountedPaths(c, e.files.mountedFiles(c)), carriedPaths(c))
	var size int64
	for _, part := range e.in.Parts {
		container, target, ok := written.ParseVolumeName(part.Name)
		if !ok || container != c.Labels[engine.LabelID] || written.Covers(inVolumes, target) {
			continue
		}
		_, existing, err := e.files.parking.volumes.findVolume(ctx, e.in.Module, part.Name)
		if err != nil {
			return nil, err
		}
		if existing.Path != "" && !(layer.Volume{Dir: existing.Path}).IsEmpty() { // the next container gets the volume's files
			continue
		}
		survey, err := e.files.surveyPath(ctx, c, target)
		if err != nil {
			return nil, err
		}
		if !survey.HasChangesAt(target) { // deleted since the last report
			continue
		}
		// A stable name lets restic find the previous snapshot.
		v := layer.Volume{Path: target, Dir: filepath.Join(e.dir, strings.TrimPrefix(sha256OfStrings(part.Name), "sha256:"))}
		if err := os.MkdirAll(v.Dir, 0o700); err != nil {
			return nil, err
		}
		size += survey.Bytes()
		if err := mirror.CheckSpace(v.Dir, size); err != nil {
			return nil, err
		}
		e.out.Volumes[part.Name] = v.Dir
		volumes = append(volumes, v)
	}
	return volumes, nil
}

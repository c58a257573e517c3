package host

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/shortlist"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/host/engine"
	"github.com/mesh-control/mesh/reconcile/host/internal/layer"
	"github.com/mesh-control/mesh/schema"
)

// jobCopyPauseSeconds limits the pause of an application whose files are copied for a job.
const jobCopyPauseSeconds = 2

// findApplication returns the container whose kept paths a job gets, or the zero value.
func (wf *writtenFiles) findApplication(ctx context.Context, module string, jobLabels map[string]string) (engine.Container, error) {
	name := schema.PathRulesOf(jobLabels).Container
	if name == "" {
		return engine.Container{}, nil
	}
	containers, err := wf.currentContainers(ctx, module)
	if err != nil {
		return engine.Container{}, err
	}
	for _, c := range containers {
		if c.Labels[engine.LabelID] == name {
			return c, nil
		}
	}
	return engine.Container{}, nil
}

// prepareLikeApplication lets a job mount an empty directory that the image lacks, if its application does.
func (wf *writtenFiles) prepareLikeApplication(ctx context.Context, job schema.Resource, v layer.Volume, image layer.Opener) (mountable bool, _ error) {
	application, err := wf.findApplication(ctx, schema.ModuleOf(job.ID), job.Labels)
	if err != nil {
		return false, err
	}
	if !hasMount(application, v, v.Path) {
		return false, nil
	}
	return v.PrepareDirectory(image)
}

// readApplicationCopies returns the files with which a job's application will overwrite a volume. It returns nil if the application
// will not do that, or if the resource is no job.
func (wf *writtenFiles) readApplicationCopies(ctx context.Context, job schema.Resource, v layer.Volume) (*engine.Layer, error) {
	application, err := wf.findApplication(ctx, schema.ModuleOf(job.ID), job.Labels)
	if err != nil {
		return nil, err
	}
	if application.ID == "" {
		return nil, nil
	}
	survey, err := wf.surveyPath(ctx, application, v.Path)
	if err != nil {
		return nil, err
	}
	if !slices.Contains(carriedPaths(application), v.Path) && !survey.HasChangesAt(v.Path) {
		return nil, nil
	}
	return &survey.Layer, nil
}

// exposeNewDatabases copies an application's files to their volume if that lacks one of its databases. A job that searches for
// databases would otherwise succeed without having migrated it.
func (wf *writtenFiles) exposeNewDatabases(ctx context.Context, module, volume string, v layer.Volume, application *engine.Layer) error {
	if application == nil {
		return nil
	}
	lacks, err := v.LacksDatabase(*application)
	if err != nil {
		return err
	}
	if !lacks {
		return nil
	}
	parts := []command.BackupPart{{Name: volume}}
	_, err = wf.refreshCarriedFiles(ctx, command.BackupIn{Module: module, Parts: parts, PauseSeconds: jobCopyPauseSeconds})
	return err
}

// checkImageVolumes returns an error if a release job has migrated a SQLite database in a volume that is removed with the run.
func (wf *writtenFiles) checkImageVolumes(ctx context.Context, job schema.Resource, c engine.Container) error {
	if job.When != schema.WhenRelease {
		return nil
	}
	for _, m := range c.Mounts {
		isDeclared := slices.ContainsFunc(job.Mounts, func(declared schema.Mount) bool { return path.Clean(declared.Target) == m.Target })
		if m.Volume == "" || isDeclared || strings.HasPrefix(m.Volume, volumePrefix) {
			continue
		}
		// The engine records a start only after the process is running, so the job's writes may be older than that.
		own, err := wf.engine.ReadLayer(ctx, c.ID, func(string, string) bool { return true })
		if err != nil {
			return err
		}
		databases, err := layer.Volume{Path: m.Target, Dir: m.Source}.FindWrittenSQLite(own.Created)
		if errors.Is(err, fs.ErrPermission) { // a host without root cannot read the engine's volumes
			continue
		}
		if err != nil {
			return fmt.Errorf("check the job's changes to %s: %w", m.Target, err)
		}
		if len(databases) > 0 {
			return fmt.Errorf(`its changes to %s were not kept, because a job gets its own, temporary volume for an image's VOLUME; `+
				`add the same volume at %s to the "mounts" of the job and of its container, or add that path to the job's "tmpfs" to discard them`,
				shortlist.Join(databases, ", ", 5), m.Target)
		}
	}
	return nil
}

// keepJobChanges returns an error if a job has changed copies of kept files that cannot be stored. The application has copies of its
// own, which it may have changed too, so the job's cannot replace them.
func (wf *writtenFiles) keepJobChanges(ctx context.Context, declared schema.Resource, job engine.Container) error {
	if err := wf.checkImageVolumes(ctx, declared, job); err != nil {
		return err
	}
	var dropped []string
	for _, v := range layer.Carried(job) {
		files, err := wf.storeJobFiles(ctx, job, v)
		if err != nil {
			return fmt.Errorf("keep the job's changes to %s: %w", v.Path, err)
		}
		dropped = append(dropped, files...)
	}
	if len(dropped) == 0 {
		return nil
	}
	return fmt.Errorf("its changes to %s were not kept, because the job got only copies of the application's files; "+
		"if these are SQLite databases that the application already has, or their directory has no code, share them with "+
		"mesh stop %[2]s, mesh start %[2]s and mesh deploy %[2]s --retry; "+
		"otherwise make the changes in the start command, or keep the files in a directory of their own", shortlist.Join(dropped, ", ", 5), job.Labels[engine.LabelModule])
}

// storeJobFiles stores a job's files if there are no others, as in a first deploy. Otherwise it returns those that the job has changed.
func (wf *writtenFiles) storeJobFiles(ctx context.Context, job engine.Container, v layer.Volume) (dropped []string, _ error) {
	application, err := wf.findApplication(ctx, job.Labels[engine.LabelModule], job.Labels)
	if err != nil {
		return nil, err
	}
	survey, err := wf.surveyPath(ctx, job, v.Path)
	if err != nil {
		return nil, err
	}
	if application.ID == "" && v.IsEmpty() && survey.HasChangesAt(v.Path) {
		return nil, wf.storeFiles(ctx, job, v, survey)
	}
	startup, _ := wf.readStartup(application.ID)
	return v.FindUnstored(survey.Layer, wf.opener(ctx, job.ID), startup)
}

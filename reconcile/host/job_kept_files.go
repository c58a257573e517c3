package host

import (
	"context"
	"fmt"
	"slices"

	"github.com/mesh-control/mesh/internal/shortlist"
	"github.com/mesh-control/mesh/reconcile/host/engine"
	"github.com/mesh-control/mesh/reconcile/host/internal/layer"
	"github.com/mesh-control/mesh/schema"
)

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

// keepJobChanges returns an error if a job has changed copies of kept files that cannot be stored. The application has copies of its
// own, which it may have changed too, so the job's cannot replace them.
func (wf *writtenFiles) keepJobChanges(ctx context.Context, job engine.Container) error {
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

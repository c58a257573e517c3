package host

import (
	"context"
	"fmt"

	"github.com/mesh-control/mesh/internal/shortlist"
	"github.com/mesh-control/mesh/reconcile/host/engine"
	"github.com/mesh-control/mesh/reconcile/host/internal/layer"
	"github.com/mesh-control/mesh/schema"
)

// checkJobChanges returns an error if a job has changed its copies of kept files. The application has copies of its own, which it
// may have changed too, so the job's cannot replace them.
func (wf *writtenFiles) checkJobChanges(ctx context.Context, job engine.Container) error {
	changed, err := wf.findJobChanges(ctx, job)
	if err != nil {
		return fmt.Errorf("check the job's changes to kept files: %w", err)
	}
	if len(changed) == 0 {
		return nil
	}
	return fmt.Errorf("its changes to %s were not kept, because a job gets only copies of kept files that are beside code; "+
		"make them in the start command or with mesh exec, or keep the files in a directory of their own", shortlist.Join(changed, ", ", 5))
}

func (wf *writtenFiles) findJobChanges(ctx context.Context, job engine.Container) (changed []string, _ error) {
	if len(layer.Carried(job)) == 0 {
		return nil, nil
	}
	containers, err := wf.currentContainers(ctx, job.Labels[engine.LabelModule])
	if err != nil {
		return nil, err
	}
	var application layer.Startup
	for _, c := range containers {
		if c.Labels[engine.LabelID] == schema.PathRulesOf(job.Labels).Container {
			application, _ = wf.readStartup(c.ID)
		}
	}
	for _, v := range layer.Carried(job) {
		survey, err := wf.surveyPath(ctx, job, v.Path)
		if err != nil {
			return nil, err
		}
		files, err := v.FindUnstored(survey.Layer, wf.opener(ctx, job.ID), application)
		if err != nil {
			return nil, err
		}
		changed = append(changed, files...)
	}
	return changed, nil
}

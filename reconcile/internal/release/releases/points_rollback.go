package releases

import (
	"context"
	"fmt"
	"slices"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/release/restorepoint"
)

// findJobAndSave returns the first of a module's release jobs that ran in a release, and its first restore point. Either may be zero.
func findJobAndSave(r api.Release, module string) (job, save api.ReleaseStep) {
	for _, s := range slices.Backward(r.Steps) {
		switch {
		case s.Module != module:
		case s.Run != "":
			job = s
		case s.Kind == api.StepSave:
			save = s
		}
	}
	return job, save
}

// nameCrossedPoint names the restore point from before the first release job that a rollback crosses, or else from before the
// first new build.
func (p *planned) nameCrossedPoint(ctx context.Context, q extension.Queryer, points restorepoint.Service) error {
	later, err := p.listCrossed(ctx, q)
	if err != nil {
		return err
	}
	crossed := chooseCrossed(later, p.Module)
	job, save := findJobAndSave(crossed, p.Module)
	ranJob, saved := job.Run != "", save.Kind == api.StepSave
	var status restorepoint.Status
	if saved {
		if status, err = points.Status(ctx, q, save.RestorePoint); err != nil {
			return err
		}
	}
	data := "the data from before " + crossed.Name()
	if ranJob {
		data = fmt.Sprintf("the data from before %s ran for %s", job.Job, crossed.Name())
	}
	savedShared := !saved && len(crossed.UndoCommands()) > 0
	if status.Undo != "" {
		p.Warnings = append(p.Warnings, "a rollback restores no data, and a restore undoes all later writes; to restore "+data+": "+status.Undo)
	} else if ranJob && !savedShared && p.mayHaveData(p.Module, job.Node) {
		p.Warnings = append(p.Warnings, "no restore point has "+data+"; mesh backup ls "+p.Module+" lists the backups")
	}
	return nil
}

// listCrossed returns the releases with a job or a point, since the last one of the rollback's version. A rollback that keeps the
// config, or the present bindings, may yield a version that has never run. The last release of its build then counts.
func (p *planned) listCrossed(ctx context.Context, q extension.Queryer) (later []api.Release, _ error) {
	keepsConfig := p.Rollback != nil && p.Rollback.KeepConfig
	return store.Value[[]api.Release](ctx, q, "list the releases that the rollback of "+p.Module+" crosses", `
SELECT to_jsonb(ARRAY(SELECT status FROM mesh.releases
WHERE $1 = ANY(locks) AND (status->'steps' @> '[{"kind": "job"}]' OR status->'steps' @> '[{"kind": "save"}]') AND id > (
  SELECT coalesce(max(id) FILTER (WHERE deployed.value = $2::jsonb AND NOT $3), max(id), 0)
  FROM mesh.releases, jsonb_each(nullif(versions->'after', 'null')) AS deployed
  WHERE module = $1 AND status->>'state' = 'succeeded' AND deployed.value->'manifest' = $2::jsonb->'manifest') ORDER BY id))`,
		p.Module, p.versions.After.Pick(), keepsConfig)
}

// chooseCrossed returns the first release that ran a job, or else the first with a point. It has no steps if there is neither.
func chooseCrossed(later []api.Release, module string) (chosen api.Release) {
	for _, release := range later {
		job, save := findJobAndSave(release, module)
		if job.Run != "" {
			return release
		}
		if save.Undo != "" && chosen.Steps == nil {
			chosen = release
		}
	}
	return chosen
}

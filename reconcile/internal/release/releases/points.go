package releases

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/release/plan"
	"github.com/mesh-control/mesh/reconcile/internal/release/restorepoint"
	"github.com/mesh-control/mesh/schema"
)

// planPoints inserts a restore point before the module's release jobs, or before its first replica with a new build.
func (p *planned) planPoints(ctx context.Context, q extension.Queryer, points restorepoint.Service) error {
	if p.Kind == api.ReleaseRollback {
		return p.nameCrossedPoint(ctx, q, points)
	}
	if p.Kind == api.ReleaseScale || p.WithData {
		return nil
	}
	deploy, first, err := p.describeDeploy(ctx, q, p.Module)
	if err != nil {
		return err
	}
	if deploy.Migrates() || deploy.NewBuild {
		p.DataAccess = accessNeeded
	}
	if p.NoBackup || !deploy.NeedsPoint() {
		return nil
	}
	planned, err := points.PlanDeploy(ctx, q, deploy)
	if err != nil {
		return err
	}
	for _, point := range planned {
		save := &plannedPoint{Planned: point, Change: deploy.Change(), Shared: point.Module != p.Module, Required: deploy.Required}
		if point.Gap != "" {
			p.noteMissingPoint(save.describeGap(point.Gap))
		}
		if len(point.Parts) == 0 {
			continue
		}
		s := newStep(api.StepSave, point.Parts[0].Node, point.Module)
		s.Save = save
		s.MaxFileBytes = point.MaxFileBytes
		p.steps = slices.Insert(p.steps, first, s)
	}
	return nil
}

// plannedPoint is the input of a step that writes a restore point.
type plannedPoint struct {
	restorepoint.Planned
	Change   string `json:"change"`             // that it precedes, for display
	Shared   bool   `json:"shared,omitempty"`   // the data belongs to another module, which the operator may not be allowed to read
	Required bool   `json:"required,omitempty"` // see [restorepoint.Deploy.Required]
}

func (p plannedPoint) describeGap(cause string) string {
	return fmt.Sprintf("changes to some files of %s cannot be undone: %s; %s", p.Module, cause, p.Fallback)
}

func (p plannedPoint) describeLoss(cause string) string {
	if p.Shared {
		return p.Change + " cannot be undone: the shared database gets no restore point; mesh backup status shows its owner's backups"
	}
	return fmt.Sprintf("%s cannot be undone: %s; %s", p.Change, cause, p.Fallback)
}

// noteMissingPoint warns the operator, and the readers of the release's event.
func (r *release) noteMissingPoint(loss string) {
	r.Warnings = distinct(append(r.Warnings, loss))
	r.NoUndo = loss
}

// requiresPoint reports whether the operator has asked for a restore point at any size, within a time limit.
func (r *release) requiresPoint() bool { return r.BackupSeconds > 0 }

// mayLackPoint reports whether the release continues without a planned point. A push of whole nodes repairs a mesh, so it must not
// depend on a working database, unless it runs a job there.
func (r *release) mayLackPoint(point *plannedPoint) bool {
	return !r.requiresPoint() && !point.Required && !point.BeforeJob && r.Part.Whole
}

// describeDeploy also returns the index of the first step that can change the module's data. It reads nothing for a stateless module.
func (p *planned) describeDeploy(
	ctx context.Context, q extension.Queryer, module string,
) (deploy restorepoint.Deploy, first int, err error) {
	deploy = restorepoint.Deploy{Module: module, Budget: cmp.Or(time.Duration(p.BackupSeconds)*time.Second, api.DefaultBackupTimeout)}
	var next string
	var previous []string
	for _, s := range p.steps {
		t := p.Targets[s.Node]
		isJob := s.Kind == api.StepJob && s.Module == module
		replaces := s.Kind == api.StepReplica && t.Changes(module) && t.State.Has(module)
		if (!isJob && !replaces) || p.Nodes[s.Node].Restored || !p.mayHaveData(module, s.Node) {
			continue
		}
		next = t.State.Manifest(module)
		if isJob {
			deploy.Jobs = distinct(append(deploy.Jobs, s.Job))
		} else if last := p.Nodes[s.Node].Manifest(module); last != next && !slices.Contains(previous, last) {
			previous = append(previous, last)
		}
	}
	if len(deploy.Jobs)+len(previous) == 0 {
		return deploy, 0, nil
	}
	if len(p.versions.Before) == 0 { // it may return to the data that it has left
		last, err := lastVersions(ctx, q, module)
		if err != nil {
			return deploy, 0, err
		}
		previous = []string{last.Pick().Manifest}
	}
	documents, err := inventory.Documents(ctx, q, append(previous, next))
	if err != nil {
		return deploy, 0, err
	}
	deploy.Manifest = documents[next]
	deploy.Required = p.requiresPoint() || deploy.Manifest.RestorePoints == schema.RestorePointsRequired
	deploy.NewBuild = slices.ContainsFunc(previous, func(digest string) bool { return digest != "" && digest != next })
	// Base images count, because a Dockerfile may only add a plugin to an application that migrates its data.
	deploy.NewImage = slices.ContainsFunc(previous, func(digest string) bool {
		return digest != "" && len(compareImages(documents[digest], deploy.Manifest)) > 0
	})
	first = slices.IndexFunc(p.steps, func(s step) bool {
		return s.Module == module && (s.Kind == api.StepJob || s.Kind == api.StepReplica)
	})
	return deploy, first, nil
}

// mayHaveData decides from the states that the planner has already read.
func (p *planned) mayHaveData(module, node string) bool {
	t := p.Targets[node]
	hasLogin := slices.ContainsFunc(t.Providers[module], func(used plan.Provider) bool { return used.Grants })
	hasFiles := func(r *schema.Resource) bool { return r.Type == schema.TypeDirectory || writesData(*r) }
	return hasLogin || t.State.AnyResource(module, hasFiles) || len(plan.ReportedVolumes(p.Nodes[node].Report, module)) > 0
}

func writesData(r schema.Resource) bool {
	return slices.ContainsFunc(r.Mounts, func(m schema.Mount) bool { return !m.ReadOnly && !m.Disposable })
}

// advancePoint starts or checks a restore point. The plan has promised it, so the release waits for it, and fails without it.
func (r *runner) advancePoint(ctx context.Context, s *step) error {
	s.State, s.Deadline = api.StepRunning, cmp.Or(s.Deadline, r.now.Add(s.Save.Budget))
	status, err := r.pollPoint(ctx, s)
	if err != nil {
		return err
	}
	hasLimit := r.requiresPoint() || r.mayLackPoint(s.Save)
	if !status.Done && hasLimit && r.now.After(s.Deadline) {
		status.Failure = fmt.Sprintf("its restore point exceeded the --backup-timeout of %s", s.Save.Budget)
		if err := r.points.Cancel(ctx, r.ext, r.tx, s.RestorePoint, restorepoint.TimedOut); err != nil {
			return err
		}
	}
	switch {
	case status.Failure != "" && !r.mayLackPoint(s.Save):
		s.State, s.RestorePoint, s.Message = api.StepFailed, "", status.Failure+"; to deploy without a way back, run mesh deploy "+r.Module+" --no-backup"
	case status.Failure != "":
		s.State, s.RestorePoint, s.Message = api.StepSkipped, "", status.Failure
		r.noteMissingPoint(s.Save.describeLoss(status.Failure))
	case status.Done:
		s.State, s.Undo, s.Message = api.StepDone, status.Undo, status.Inconsistency
		if status.Gap != "" {
			r.noteMissingPoint(s.Save.describeGap(status.Gap))
		}
	default:
		s.Message = status.Progress
	}
	return nil
}

func (r *runner) pollPoint(ctx context.Context, s *step) (status restorepoint.Status, err error) {
	if s.RestorePoint != "" {
		return r.points.Status(ctx, r.tx, s.RestorePoint)
	}
	request := s.Save.Request
	request.By, request.WakeKind, request.WakeKey = r.By, workKind, r.key()
	status.Failure, err = r.attempt(ctx, func(tx pgx.Tx) (err error) {
		s.RestorePoint, err = r.points.Start(ctx, r.ext, tx, request)
		return err
	})
	if errors.Is(err, restorepoint.ErrBusy) {
		return restorepoint.Status{Progress: err.Error()}, nil
	}
	if err != nil {
		return status, err
	}
	if s.RestorePoint == "" {
		status.Done = true
		return status, nil
	}
	return r.points.Status(ctx, r.tx, s.RestorePoint)
}

package releases

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/parts"
	"github.com/mesh-control/mesh/reconcile/internal/model/queue"
)

// overruledBy returns the unfinished releases that a new one overrules, oldest first.
func overruledBy(ctx context.Context, q extension.Queryer, later *release) (overruled []*release, _ error) {
	ahead, err := releasesAhead(ctx, q, later)
	if err != nil {
		return nil, err
	}
	for _, status := range ahead {
		if queue.Decide(entryOf(status), []queue.Entry{later.entry()}).Action != queue.Overruled {
			continue
		}
		r, err := load(ctx, q, status.ID)
		if err != nil {
			return nil, err
		}
		if !r.WithData {
			overruled = append(overruled, r)
		}
	}
	return overruled, nil
}

// versionsBeingReplaced returns the versions from before a module's unfinished deploys, or none if it has no such deploy.
func versionsBeingReplaced(ctx context.Context, q extension.Queryer, module string) (parts.Versions, error) {
	overruled, err := overruledBy(ctx, q, newRelease(api.ReleaseIn{Module: module, Kind: api.ReleaseRollback}, ""))
	if err != nil {
		return nil, err
	}
	if len(overruled) == 0 {
		return nil, nil
	}
	first := overruled[0]
	if first.State == api.ReleaseQueued {
		return deployedVersions(ctx, q, module)
	}
	earlier, err := pastChanges(ctx, q, module)
	if err != nil {
		return nil, err
	}
	return first.versions.undo(earlier), nil
}

// overrule marks the releases that a new one overrules; see [runner.stopIfOverruled].
func (s *service) overrule(ctx context.Context, tx pgx.Tx, later *release) error {
	overruled, err := overruledBy(ctx, tx, later)
	if err != nil {
		return err
	}
	for _, r := range overruled {
		r.OverruledBy = later.By
		if err := s.save(ctx, tx, r); err != nil {
			return err
		}
		if err := s.ext.Work.Enqueue(ctx, tx, workKind, r.key(), time.Time{}); err != nil {
			return err
		}
	}
	return nil
}

// stopIfOverruled rolls an overruled release back. Unlike a cancellation, it lets a running job or restore point finish first,
// because an interrupted migration may leave data that no version can use.
func (r *runner) stopIfOverruled(ctx context.Context) error {
	if r.OverruledBy != "" && r.onlyObserves() {
		r.deferOpenSteps()
	}
	if r.OverruledBy == "" || r.Failure != "" || r.committed() {
		return nil
	}
	if r.findStep(api.StepJob, api.StepRunning) != nil || r.findStep(api.StepSave, api.StepRunning) != nil {
		return nil
	}
	r.CancelledBy = r.OverruledBy
	return r.fail(ctx, describeCancellation(r.OverruledBy)+" with a rollback")
}

// describeOverruled adds to a plan the releases that it stops.
func (p *planned) describeOverruled(ctx context.Context, q extension.Queryer, plan *api.ReleasePlan) error {
	if p.Kind != api.ReleaseRollback { // no other release overrules
		return nil
	}
	overruled, err := overruledBy(ctx, q, p.release)
	if err != nil {
		return err
	}
	for _, r := range overruled {
		message := "the rollback overrules " + r.Name() + ", which has not finished"
		if r.findStep(api.StepJob, api.StepRunning) != nil {
			message += ", and waits for its running job"
		}
		plan.Warnings = append(plan.Warnings, api.PlanWarning{Module: p.Module, Message: message})
	}
	if len(overruled) > 0 && len(p.steps) == 0 { // any replica may still change, and clients do not start a plan without steps
		for _, node := range plan.Nodes {
			plan.Steps = append(plan.Steps, newStep(api.StepRestore, node, p.Module).ReleaseStep)
		}
	}
	return nil
}

// prepareRollbackToWait refuses a rollback whose previous version depends on the result of a release that it cannot overrule.
func (r *release) prepareRollbackToWait(ahead []api.Release, namesTarget bool) error {
	for _, earlier := range ahead {
		if !namesTarget && (earlier.Kind == api.ReleaseRollback || earlier.Kind == api.ReleasePush) {
			return &api.Error{
				Code: api.CodeConflict, Message: earlier.Name() + " is still in progress",
				Remedy: "choose a version with --to, or stop it with mesh cancel " + r.Module,
			}
		}
	}
	r.Targets = nil
	r.Requested = r.Manifest // see [progress.Requested]
	return nil
}

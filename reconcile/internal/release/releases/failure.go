package releases

import (
	"context"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/model/parts"
	"github.com/mesh-control/mesh/reconcile/internal/release/delivery"
	"github.com/mesh-control/mesh/reconcile/internal/release/jobs"
	"github.com/mesh-control/mesh/schema"
)

// fail skips a release's remaining steps and plans the undoing of its changes. After every replica has the new
// version, a failure undoes nothing.
func (r *runner) fail(ctx context.Context, cause string) error {
	if r.WithData {
		r.failWithData(cause)
		return nil
	}
	committed := r.committed()
	r.skipRemaining(cause)
	if committed {
		if r.hostRolledBack() {
			r.State = api.ReleaseRollingBack
		}
		return nil
	}
	excused, err := r.blamesNode(ctx)
	if err != nil {
		return err
	}
	if !excused {
		if err := r.reject(ctx); err != nil {
			return err
		}
	}
	r.planRestores()
	return nil
}

// blamesNode reports whether the release has failed for a cause other than its version.
func (r *runner) blamesNode(ctx context.Context) (bool, error) {
	nodeFaults := []string{schema.FaultNodeLost, schema.FaultDiskFull, schema.FaultDownloadFailed}
	var failedRuns []string
	for _, s := range r.Plan {
		failed := s.State == api.StepFailed
		switch {
		case s.JobStarted: // a job that may still be running must not be repeated unasked
		case failed && s.refused != "", slices.Contains(nodeFaults, s.Fault.Reason):
			return true, nil
		case failed && s.Run != "":
			failedRuns = append(failedRuns, s.Run)
		}
	}
	if len(failedRuns) == 0 {
		return false, nil
	}
	return jobs.DownloadFailed(ctx, r.tx, failedRuns)
}

func (r *release) planRestores() {
	if restores := r.undoSteps(); len(restores) > 0 {
		r.State = api.ReleaseRollingBack
		r.Plan = append(r.Plan, restores...)
	}
	r.Inherited = nil
}

// restoreInherited plans the undoing of the overruled releases, if this one has failed before it changed a replica. It reports whether
// there are new steps.
func (r *release) restoreInherited() bool {
	hasSent := func(s step) bool { return s.Kind == api.StepReplica && s.Generation > 0 }
	if r.Failure == "" || len(r.Inherited) == 0 || slices.ContainsFunc(r.Plan, hasSent) {
		return false
	}
	r.planRestores()
	return true
}

// hostRolledBack reports whether a node that got its whole declaration has restored the module by itself.
func (r *runner) hostRolledBack() bool {
	s := r.findStep(api.StepReplica, api.StepFailed)
	if s == nil || !s.Whole {
		return false
	}
	outcome, _ := r.cache.nodes[s.Node].OutcomeIn(s.Module, s.Generation)
	return outcome == api.NodeRolledBack
}

// failForSibling stops a release because of another one of its push. Its own version may be good, so the next push tries it again.
func (r *runner) failForSibling(ctx context.Context, cause string) error {
	if err := r.cancelPoint(ctx, r.By); err != nil {
		return err
	}
	if r.State == api.ReleaseQueued {
		r.Manifest = r.request().TargetVersions().Pick().Manifest
	}
	undo := !r.committed() && slices.ContainsFunc(r.Part.Partners, r.siblings.hasFailed)
	r.skipRemaining(cause)
	if undo {
		r.planRestores()
	}
	return nil
}

// committed reports whether the release has passed the point at which it can be rolled back.
func (r *release) committed() bool {
	return slices.ContainsFunc(r.Plan, func(s step) bool {
		attempted := s.Generation > 0 || s.State == api.StepFailed
		return attempted && (s.CleansUp() || (s.Whole && r.Part.Whole))
	})
}

// failWithData fails a release of a restore or move, which alone knows whether the change may be undone. After a replica
// has failed, the others are still tried.
func (r *release) failWithData(cause string) {
	if r.CancelledBy != "" || r.findStep(api.StepReplica, api.StepFailed) == nil {
		r.skipRemaining(cause)
		return
	}
	r.skipExcept(cause, func(s step) bool { return s.Kind == api.StepReplica })
}

// failRouting fails a release that an ingress did not follow in time. Only a deploy is undone: undoing a heal or a
// rollback would remove the replicas that work.
func (r *runner) failRouting(ctx context.Context, cause string) error {
	if r.Kind == api.ReleaseDeploy {
		return r.fail(ctx, cause)
	}
	r.skipRemaining(cause)
	return nil
}

// skipRemaining records a failure. The release still waits for a job that is running, so that it has ended when the
// release has.
func (r *release) skipRemaining(cause string) {
	r.skipExcept(cause, func(s step) bool { return s.Kind == api.StepJob && s.State == api.StepRunning })
}

func (r *release) skipExcept(cause string, continues func(step) bool) {
	r.State, r.Failure, r.Message = api.ReleaseRunning, cause, cause
	for i := range r.Plan {
		if s := &r.Plan[i]; s.Open() && !continues(*s) {
			s.State = api.StepSkipped
			s.Message = ""
		}
	}
}

// restoreSteps returns the steps that undo a plan. Replaced grants come first, because the old replicas need their
// logins. New providers and grants stay for the next attempt, unless they failed: they would fail other releases too.
func restoreSteps(plan []step) []step {
	var grants, replicas []step
	for _, done := range slices.Backward(plan) {
		s := newStep(api.StepRestore, done.Node, done.Module)
		s.Before, s.Optional, s.Install = done.Before, true, done.Kind == api.StepReplica || done.Joint
		s.Joint = done.Joint
		s.Batch = done.Batch
		s.Unconfirmed = (done.State != api.StepDone && !done.Confirmed) || done.Fault.Reason == schema.FaultNodeLost
		s.Grants = done.Before.Grants(func(schema.GrantID) bool { return true })
		switch {
		case done.Generation == 0, done.Member && !done.Install: // a member's grant is harmless, and another may have it already
		case s.Install:
			replicas = append(replicas, s)
		case done.State == api.StepFailed:
			s.Install, s.Grants = done.Install, done.Grants
			grants = append(grants, s)
		case len(s.Grants) > 0:
			grants = append(grants, s)
		}
	}
	return append(grants, replicas...)
}

// reject stops pushes and deploys from repeating the versions whose jobs or replicas the release has started.
func (r *runner) reject(ctx context.Context) error {
	tried := map[string]bool{}
	for _, s := range r.Plan {
		sentVersion := s.Kind == api.StepReplica && s.Generation > 0 && r.Kind != api.ReleaseScale
		if s.Run != "" || sentVersion {
			tried[s.Module] = true
		}
	}
	for module := range tried {
		var states []parts.Set
		for _, t := range r.Targets {
			if t.State.Has(module) {
				states = append(states, t.State)
			}
		}
		if err := delivery.Reject(ctx, r.tx, module, r.Failure, states, r.versions.Before.Contains); err != nil {
			return err
		}
	}
	return nil
}

// describeCancellation returns the failure of a cancelled release.
func describeCancellation(by string) string { return "cancelled by " + by }

// cancel stops a release's job and rolls the release back. It has no effect on one that has finished or failed.
func (s *service) cancel(ctx context.Context, tx pgx.Tx, id int64, by string) (api.Release, error) {
	return s.update(ctx, tx, id, func(r *runner) error {
		if r.Pushing != nil {
			return r.push.cancel(ctx, by)
		}
		return r.abort(ctx, by)
	})
}

func (r *runner) abort(ctx context.Context, by string) error {
	if r.Failure != "" && !r.WithData { // that one continues with its other replicas
		return nil
	}
	if job := r.findStep(api.StepJob, api.StepRunning); job != nil {
		if err := jobs.Cancel(ctx, r.ext, r.tx, job.Run, by); err != nil {
			return err
		}
	}
	if err := r.cancelPoint(ctx, by); err != nil {
		return err
	}
	r.CancelledBy = by
	return r.fail(ctx, describeCancellation(by))
}

func (r *runner) cancelPoint(ctx context.Context, by string) error {
	save := r.findStep(api.StepSave, api.StepRunning)
	if save == nil {
		return nil
	}
	return r.points.Cancel(ctx, r.ext, r.tx, save.RestorePoint, by)
}

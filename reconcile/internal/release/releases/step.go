package releases

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/model/parts"
	"github.com/mesh-control/mesh/reconcile/internal/release/effects"
	"github.com/mesh-control/mesh/reconcile/internal/release/jobs"
	"github.com/mesh-control/mesh/schema"
)

const (
	// stepTimeout is how long a node may take to apply a step, in addition to the health windows and stop timeouts of its resources.
	stepTimeout = 15 * time.Minute
	// unconfirmedTimeout replaces stepTimeout for a step that is [step.Unconfirmed].
	unconfirmedTimeout = 20 * time.Second
)

// advanceStep starts a pending step, and checks whether a running one has ended. Its node must be in the cache.
func (r *runner) advanceStep(ctx context.Context, s *step) (err error) {
	r.skipIfDeparted(s)
	if s.State == api.StepPending {
		obstacle, err := r.findObstacle(ctx, s)
		if err != nil {
			return err
		}
		if obstacle != "" {
			s.Message = "waiting for " + obstacle
			return nil
		}
		s.start()
	}
	if !s.Open() || s.unsent() {
		return nil
	}
	if s.Save != nil {
		return r.advancePoint(ctx, s)
	}
	s.Message = ""
	failure := s.refused
	switch {
	case failure != "":
	case s.Kind == api.StepJob:
		failure, err = r.attempt(ctx, func(tx pgx.Tx) error { return r.advanceJob(ctx, tx, s) })
	default:
		err = r.checkOutcome(ctx, s)
		failure = refusal(err)
	}
	if failure != "" {
		s.State = api.StepFailed
		s.Message = failure
		s.refused = failure
		return nil
	}
	if err != nil {
		return err
	}
	if s.State != api.StepRunning {
		return nil
	}
	return r.checkReachable(ctx, s)
}

func (r *runner) advanceJob(ctx context.Context, tx pgx.Tx, s *step) (err error) {
	var run api.JobRun
	if s.Run != "" {
		run, err = jobs.Get(ctx, tx, s.Run)
	} else {
		run, err = jobs.Start(ctx, r.ext, tx, jobs.Request{
			Job: s.Job, Node: s.Node, Resources: r.Targets[s.Node].State.Resources(),
			Trigger: api.TriggerRelease, By: r.By, WakeKind: workKind, WakeKey: r.key(),
		})
	}
	if err != nil {
		return err
	}
	r.JobStarted = cmp.Or(r.JobStarted, r.now)
	s.Run, s.Message = run.ID, run.Message
	switch {
	case run.State == api.JobSucceeded:
		s.State = api.StepDone
	case run.State == api.JobUnknown:
		s.State, s.Message = api.StepFailed, "its outcome is unknown: "+run.Message
	case run.Done():
		s.State, s.Message = api.StepFailed, cmp.Or(run.Message, run.State)
	}
	return nil
}

// retriedModules returns the value of [delivery.Update.Retry] for a step.
func (r *release) retriedModules(s step) []string {
	if (r.Retry || r.StopsOrStarts || r.WithData) && s.Kind == api.StepReplica {
		return []string{s.Module}
	}
	return nil
}

// noteReplaced stores what a failure would have to restore.
func (r *release) noteReplaced(s *step, last parts.Node) {
	undoable := s.Kind == api.StepProvider || s.Kind == api.StepReplica || (s.Kind == api.StepRemove && s.Joint)
	onlyObserved := s.Whole && r.Part.Whole
	if undoable && !onlyObserved {
		s.Before = parts.Set{Node: s.Node}.WithModule(last.Deployed(s.Module), s.Module).WithGrants(last.Set, s.Grants)
	}
}

// timeout returns how long a node may take to apply a step.
func (r *release) timeout(s step) time.Duration {
	if s.Unconfirmed {
		return unconfirmedTimeout + r.guestShutdownTime(s)
	}
	timeout := stepTimeout
	state := r.Targets[s.Node].State
	for _, module := range state.Modules() {
		for resource := range state.Each(module) {
			if module == s.Module { // containers stop one after another
				timeout += time.Duration(resource.StopTimeout) * time.Second
			}
			if resource.Health != nil {
				timeout += time.Duration(resource.Health.Window) * time.Second
			}
		}
	}
	return timeout
}

func (r *runner) checkOutcome(ctx context.Context, s *step) error {
	last, err := r.cache.get(ctx, r.tx, s.Node)
	if err != nil {
		return err
	}
	if r.wasReplaced(*s, last) {
		s.State, s.Message = api.StepFailed, fmt.Sprintf("generation %d replaced it", last.Generation)
		if r.Part.Whole {
			s.State = api.StepDeferred
		}
		return nil
	}
	if s.Soak != nil {
		return r.advanceSoak(ctx, s, last)
	}
	// A host attributes an unsaved grant to its consumer, so the provider's outcome does not show it.
	needsGrants := s.Member || (s.Kind == api.StepProvider && !s.Optional)
	if unsaved := last.Report.Unsaved(); needsGrants && last.Report.Seen < s.Generation && unsaved.Generation >= s.Generation {
		s.State, s.Message, s.Fault = api.StepFailed, unsaved.Cause, unsaved.Fault
		return nil
	}
	outcome, cause := last.OutcomeIn(s.Module, s.Generation)
	switch refused := r.refusedGrant(*s, last.Report); {
	case trialStatus(*s, last).Soaking: // the version has served, whatever the host is trying now
		r.addHostWarnings(*s, last.Report)
		return r.confirmReplica(ctx, s, last)
	case api.ApplyFailed(outcome):
		s.Fault = last.Report.ModuleFault(s.Module)
		r.failReplica(s, cmp.Or(cause, outcome))
	case outcome != "" && refused != "":
		s.State = api.StepFailed
		s.Message = refused
	case outcome != "":
		r.addHostWarnings(*s, last.Report)
		if s.Kind == api.StepReplica && r.provesVersion() && !s.Whole {
			return r.confirmReplica(ctx, s, last)
		}
		s.State = api.StepDone
	case last.Report.Node == "":
		r.endUnreachable(s)
	case s.Unconfirmed && r.awaitsBatch(*s):
	case r.now.After(s.Deadline) && s.Unconfirmed:
		s.State, s.Message = api.StepDeferred, "the node has not responded, and applies this when it can; see mesh node show "+s.Node
	case r.now.After(s.Deadline):
		s.State, s.Message = api.StepFailed, "timed out; see mesh node show "+s.Node
	case s.Kind == api.StepReplica && len(r.guests(*s)) > 0:
		s.Message = "a VM can take minutes to boot; mesh logs " + s.Module + " shows its console"
	}
	return nil
}

// wasReplaced reports whether a later push has given a step's replica another version.
func (r *release) wasReplaced(s step, last parts.Node) bool {
	return s.Kind == api.StepReplica && last.Generation != s.Generation && !parts.SameModule(last.Set, r.Targets[s.Node].State, s.Module)
}

// addHostWarnings notes what a node has reported about a replica that it has applied.
func (r *release) addHostWarnings(s step, report schema.Report) {
	if s.Kind != api.StepReplica || s.Module != r.Module {
		return
	}
	r.Warnings = append(r.Warnings, effects.CloudInitWarnings(s.Node, r.guests(s), report)...)
	if warning := report.ModuleWarning(s.Module); warning != "" {
		r.Warnings = append(r.Warnings, s.Node+": "+warning)
	}
}

// keepLogins cancels the revocation of the logins that a replica may still be using.
func (r *release) keepLogins(module, node string) {
	for i := range r.Plan {
		s := &r.Plan[i]
		if s.Kind != api.StepRevoke || s.State != api.StepPending {
			continue
		}
		s.Grants = slices.DeleteFunc(s.Grants, func(id string) bool {
			grant, _ := schema.ParseGrantID(id)
			return grant.Consumer == module && grant.Node == node
		})
		if len(s.Grants) == 0 {
			s.State = api.StepSkipped
		}
	}
}

// refusedGrant returns why the provider of a step refused a login that the release needs, or "".
func (r *release) refusedGrant(s step, report schema.Report) string {
	if s.Kind != api.StepProvider {
		return ""
	}
	consumers := slices.Clone(r.locks)
	for _, id := range s.Grants {
		grant, _ := schema.ParseGrantID(id)
		consumers = append(consumers, grant.Consumer)
	}
	refused := report.RefusedGrants(s.Module)
	for _, consumer := range consumers {
		if cause := refused[consumer]; cause != "" {
			return cause
		}
	}
	return ""
}

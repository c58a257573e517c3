package releases

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/dbcluster"
	"github.com/mesh-control/mesh/schema"
)

// provesVersion reports whether the release follows the rule of this file: a replica that was sent the version uses up its batch
// until it is ready now, and the release fails if it is failing. A rollback, scale or restore returns to a version that has worked.
func (r *release) provesVersion() bool {
	return r.request().ProvesVersion()
}

// admitSteps returns those of the next steps that may run now. It returns ok=false if the release must wait, or has changed its plan.
func (r *runner) admitSteps(ctx context.Context, steps []step) (_ []step, ok bool, _ error) {
	if r.Failure != "" || !r.provesVersion() {
		steps, err := r.narrowBatch(ctx, steps)
		return steps, true, err
	}
	hasStarted := slices.ContainsFunc(steps, func(s step) bool { return s.State == api.StepRunning })
	if hasStarted || r.committed() {
		return steps, true, nil
	}
	ready, err := r.checkSentReplicas(ctx)
	if err != nil {
		return nil, false, err
	}
	if !ready {
		return nil, false, nil
	}
	if len(steps) == 0 || steps[0].Kind != api.StepReplica || steps[0].Whole || steps[0].Module == dbcluster.Module {
		return steps, true, nil
	}
	if r.findStep(api.StepReplica, api.StepDone) == nil {
		steps = r.chooseFirstReplica(steps)
	}
	for i := range steps {
		s := &steps[i]
		s.Optional = slices.Contains(r.unreachable, s.Node) && !s.Blind
	}
	return steps, true, nil
}

// checkSentReplicas reports whether all replicas that have confirmed the version are ready now. It fails the release if one is
// failing, or if its node has fallen silent.
func (r *runner) checkSentReplicas(ctx context.Context) (ready bool, _ error) {
	var sent []*step
	var names []string
	for i := range r.Plan {
		if s := &r.Plan[i]; s.Confirmed && s.State == api.StepDone {
			sent = append(sent, s)
			names = append(names, s.Node)
		}
	}
	if err := r.cache.loadTrouble(ctx, r.tx, names); err != nil {
		return false, err
	}
	ready = true
	since := cmp.Or(r.UnreadySince, r.now)
	r.UnreadySince = time.Time{}
	for _, s := range sent {
		switch silence := r.checkSilence(s); {
		case silence == nodeLost:
			s.failSilent()
		case silence == nodeAwaited:
			ready = false
			r.Message = "waiting for " + s.Node + " to report"
		case !r.judgeReplica(s):
			ready = false
			r.Message = "waiting for the replica on " + s.Node + " to be ready again"
			if r.now.Sub(since) > stepTimeout && s.State != api.StepFailed {
				s.failUnready()
			}
		}
		if s.State == api.StepFailed {
			return false, r.fail(ctx, describeFailure(s.ReleaseStep))
		}
	}
	if !ready {
		r.UnreadySince = since
	}
	return ready, nil
}

func (s *step) failUnready() {
	s.State = api.StepFailed
	s.Message = "it does not stay ready; see mesh node show " + s.Node
}

// chooseFirstReplica returns the steps with which to try a version that no replica has confirmed: one alone, on a reachable node if
// there is any.
func (r *runner) chooseFirstReplica(steps []step) []step {
	first := &steps[0]
	first.Batch = 0
	first.Together = false
	if slices.Contains(r.unreachable, first.Node) && !first.Joint {
		r.replaceUnreachable(first)
	}
	first.SoakSeconds = r.Soak.Duration.Seconds()
	return steps[:1]
}

// replaceUnreachable exchanges a pending step's node for that of a later one. If all are unreachable, only one gets the version.
func (r *runner) replaceUnreachable(s *step) {
	isLater := func(other step) bool {
		return other.Kind == api.StepReplica && other.State == api.StepPending && !other.Whole && other.Node != s.Node
	}
	i := slices.IndexFunc(r.Plan, func(other step) bool { return isLater(other) && !slices.Contains(r.unreachable, other.Node) })
	switch {
	case i >= 0:
		s.Node, r.Plan[i].Node = r.Plan[i].Node, s.Node
	case r.SentUnconfirmed || r.findStep(api.StepReplica, api.StepDeferred) != nil:
		r.skipReplica(s, "the node is unreachable, and no replica has confirmed the version yet")
	default: // the fault may be the broker's, so the step waits if more depends on it
		s.Blind = !r.isPart() || slices.ContainsFunc(r.Plan, isLater)
	}
}

// skipReplica leaves a node as it is, and the logins that it uses.
func (r *release) skipReplica(s *step, cause string) {
	s.State = api.StepSkipped
	s.Message = cause
	r.keepLogins(s.Module, s.Node)
	r.addCaveat(s.Node, s.Node+" was skipped: "+cause)
}

// skipIfDeparted skips a step whose node has been forgotten or suspended since the plan. The steps on which others depend fail instead.
func (r *runner) skipIfDeparted(s *step) {
	skippable := s.Kind == api.StepRestore || s.CleansUp() || (s.Kind == api.StepReplica && r.Kind != api.ReleaseScale)
	if !s.Open() || !skippable || r.WithData || s.Joint || s.Module == dbcluster.Module {
		return
	}
	switch last := r.cache.nodes[s.Node]; {
	case !last.Exists():
		s.State = api.StepSkipped
		s.Message = "the node has left the mesh"
	case last.Suspended != "" && s.Generation == 0 && s.Kind == api.StepReplica:
		r.skipReplica(s, "the node is "+last.Suspended)
	}
}

// reachedNoReplica reports whether all replica steps were skipped.
func (r *release) reachedNoReplica() bool {
	isNotSkipped := func(s step) bool { return s.Kind == api.StepReplica && s.State != api.StepSkipped }
	return r.findStep(api.StepReplica, api.StepSkipped) != nil && !slices.ContainsFunc(r.Plan, isNotSkipped)
}

// awaitsConfirmation reports whether a push has sent replicas of which no node has confirmed one.
func (r *release) awaitsConfirmation() bool {
	return r.isPart() && r.findStep(api.StepReplica, api.StepDeferred) != nil && r.findStep(api.StepReplica, api.StepDone) == nil
}

// judgeReplica fails the step of a replica that has crashed or is unhealthy. It reports whether the replica is ready.
func (r *runner) judgeReplica(s *step) (ready bool) {
	report := r.cache.trouble[s.Node]
	statuses := r.changedProcesses(*s, report)
	ready = true
	for _, status := range statuses {
		crashed := countRestarts(statuses) > s.Restarts && status.Restarts > 0
		// Each member of the cluster fails its check while the leader hands over, so the caller waits for it.
		if crashed || (status.Failing() && !report.ReadyModules()[s.Module] && s.Module != dbcluster.Module) {
			s.failCrashed(status, report.Faults()[status.ID])
			return false
		}
		ready = ready && status.Ready()
	}
	return ready
}

// changedProcesses returns the report's statuses of the containers and services that a step has changed or restarted. It omits a worker
// that has only finished its work. The others may be failing for a reason that the step repairs, such as a revoked password in a file.
func (r *release) changedProcesses(s step, report schema.Report) (statuses []schema.ResourceStatus) {
	if !slices.ContainsFunc(report.Resources, func(status schema.ResourceStatus) bool { return schema.ModuleOf(status.ID) == s.Module }) {
		return nil
	}
	next := r.Targets[s.Node].State
	changes := compose.Diff(onlyResources(s.Before, s.Module), onlyResources(next, s.Module))
	for _, status := range report.Resources {
		resource, _ := next.Resource(status.ID)
		hasChanged := slices.ContainsFunc(changes, func(change api.Change) bool { return change.Resource == status.ID })
		hasFinished := status.LastExit != nil && *status.LastExit == 0 && len(resource.Routes) == 0 && status.Restarts > 0
		if isProcess(resource) && hasChanged && !hasFinished {
			statuses = append(statuses, status)
		}
	}
	return statuses
}

func isProcess(r schema.Resource) bool {
	return (r.Type == schema.TypeContainer || r.Type == schema.TypeService) && !r.RunOnce
}

func countRestarts(statuses []schema.ResourceStatus) (restarts int) {
	for _, status := range statuses {
		restarts += status.Restarts
	}
	return restarts
}

func (s *step) failCrashed(status schema.ResourceStatus, fault schema.Fault) {
	cause := cmp.Or(status.Message, "the process exited after passing its health check")
	if status.Message == "" && status.LastExit != nil {
		cause = fmt.Sprintf("the process exited with code %d after passing its health check", *status.LastExit)
	}
	s.State = api.StepFailed
	s.Message = status.ID + ": " + cause
	s.Fault = fault
	s.Fault.Reason = cmp.Or(fault.Reason, schema.FaultExited)
}

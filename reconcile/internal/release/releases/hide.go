package releases

import (
	"cmp"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/release/delivery"
	"github.com/mesh-control/mesh/schema"
)

// limitSteps reduces each step that changes a module outside the scope, such as a provider, to its progress.
func limitSteps(scope extension.Scope, steps []api.ReleaseStep) {
	for i, s := range steps {
		if !scope.Module(s.Module) {
			steps[i] = anonymousStep(s)
		}
	}
}

func anonymousStep(s api.ReleaseStep) api.ReleaseStep {
	return api.ReleaseStep{Kind: s.Kind, Node: s.Node, State: s.State}
}

// limitRelease removes the details of other modules from a release.
func limitRelease(scope extension.Scope, r *api.Release) {
	if r.State == api.ReleaseSucceeded {
		r.Warnings = append(r.Warnings, describeStranded(scope, r.Module, r.Consumers)...)
	}
	if !scope.Limited {
		return
	}
	r.Consumers = slices.DeleteFunc(r.Consumers, func(module string) bool { return !scope.Module(module) })
	r.Message = limitMessage(scope, r)
	for _, s := range r.Steps {
		if s.Job != "" && !scope.Module(s.Module) {
			r.Warnings = slices.DeleteFunc(r.Warnings, func(warning string) bool { return slices.Contains(strings.Fields(warning), s.Job) })
		}
	}
	limitSteps(scope, r.Steps)
}

// limitMessage returns the release's message, or a replacement if it may describe a module outside the scope.
func limitMessage(scope extension.Scope, r *api.Release) string {
	failedElsewhere := slices.ContainsFunc(r.Steps, func(s api.ReleaseStep) bool { return s.State == api.StepFailed && !scope.Module(s.Module) })
	current := slices.IndexFunc(r.Steps, func(s api.ReleaseStep) bool { return step{ReleaseStep: s}.Open() })
	switch {
	case failedInPlanning(r): // the message is free text, which may name any module
		return "the release could not be planned; run mesh why " + r.Module + ", or ask an administrator"
	case mayNameSibling(r):
		return "the push has stopped the release; an administrator can see why"
	case failedElsewhere && r.State != api.ReleaseSucceeded:
		return describeFailuresWithin(scope, r)
	case r.State == api.ReleaseRunning && current >= 0 && !scope.Module(r.Steps[current].Module):
		return describeProgress(anonymousStep(r.Steps[current]))
	}
	return r.Message
}

// mayNameSibling reports whether a push's release may have stopped because another one failed; see [siblings.failure].
func mayNameSibling(r *api.Release) bool {
	has := func(state string) bool {
		return slices.ContainsFunc(r.Steps, func(s api.ReleaseStep) bool {
			return s.State == state && s.Kind != api.StepRestore && s.Kind != api.StepSave
		})
	}
	stopped := r.Failed() || r.State == api.ReleaseRollingBack || has(api.StepSkipped)
	return r.Push != 0 && stopped && !has(api.StepFailed) && r.CancelledBy == "" && len(r.Written) == 0
}

func failedInPlanning(r *api.Release) bool {
	isOwn := func(s api.ReleaseStep) bool { return s.Kind != api.StepRestore } // it may have undone an overruled release
	stopped := r.Failed() || r.State == api.ReleaseRollingBack
	return stopped && r.Kind != api.ReleasePush && !slices.ContainsFunc(r.Steps, isOwn) && r.CancelledBy == ""
}

// describeFailuresWithin describes what stopped a release, and the first step that it then failed to undo, without the
// details of modules outside the scope.
func describeFailuresWithin(scope extension.Scope, r *api.Release) string {
	var lines []string
	if r.CancelledBy != "" {
		lines = append(lines, describeCancellation(r.CancelledBy))
	}
	for _, restore := range []bool{false, true} {
		i := slices.IndexFunc(r.Steps, func(s api.ReleaseStep) bool {
			return s.State == api.StepFailed && (s.Kind == api.StepRestore) == restore
		})
		switch {
		case i < 0 && !restore && r.CancelledBy == "": // only failRouting stops a release without a failed step
			lines = append(lines, "timed out waiting for the ingress")
		case i < 0:
		case scope.Module(r.Steps[i].Module):
			lines = append(lines, describeFailure(r.Steps[i]))
		default:
			lines = append(lines, "a dependency failed on "+r.Steps[i].Node+"; an administrator can see why")
		}
	}
	return strings.Join(slices.Compact(lines), "\n")
}

func describeProgress(s api.ReleaseStep) string { return "in progress: " + s.String() }

func describeFailure(s api.ReleaseStep) string { return "could not " + s.String() + ": " + s.Message }

func describeKeptJob(s api.ReleaseStep) string {
	return "the release job " + s.Job + " has run, and is not undone"
}

// limitPlan removes the details of other modules from a plan.
func limitPlan(scope extension.Scope, plan *api.ReleasePlan) {
	limitSteps(scope, plan.Steps)
	plan.Warnings = slices.DeleteFunc(plan.Warnings, func(w api.PlanWarning) bool { return w.Module != "" && !scope.Module(w.Module) })
	delivery.LimitBlocked(scope, plan.Blocked)
	for i, b := range plan.Blocked {
		plan.Blocked[i].Module = cmp.Or(b.Module, plan.Module)
	}
	plan.Blocked = distinct(plan.Blocked)
}

// hideOtherCauses clears the message of each push that failed because of a module outside the scope.
func hideOtherCauses(scope extension.Scope, pushes []api.Release) {
	for i, push := range pushes {
		resource, _, _ := strings.Cut(push.Message, ": ") // the history stores only the report's cause, which starts with the ID
		if !scope.Module(schema.ModuleOf(resource)) {
			pushes[i].Message = ""
		}
	}
}

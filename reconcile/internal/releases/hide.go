package releases

import (
	"cmp"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/delivery"
	"github.com/mesh-control/mesh/reconcile/extension"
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
	if scope.Limited && failedInPlanning(r) { // the message is free text, which may name any module
		r.Message = "the release could not be planned; run mesh why " + r.Module + ", or ask an administrator"
	}
	for _, s := range r.Steps {
		if scope.Module(s.Module) {
			continue
		}
		switch hidden := "a dependency failed on " + s.Node + "; an administrator can see why"; {
		case r.Message == describeProgress(s):
			r.Message = describeProgress(anonymousStep(s))
		case s.State != api.StepFailed || r.State == api.ReleaseSucceeded:
		case strings.Contains(r.Message, describeFailure(s)): // the rest may be the module's own failure
			r.Message = strings.ReplaceAll(r.Message, describeFailure(s), hidden)
		default:
			r.Message = hidden
		}
		r.Warnings = slices.DeleteFunc(r.Warnings, func(warning string) bool { return warning == describeKeptJob(s) })
	}
	limitSteps(scope, r.Steps)
}

func failedInPlanning(r *api.Release) bool {
	return r.State == api.ReleaseFailed && r.Kind != api.ReleasePush && len(r.Steps) == 0 && !strings.HasPrefix(r.Message, cancelledBy)
}

// A release's message and warnings quote its steps only in these forms, which limitRelease recognises.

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
		// The history stores only the cause of a report, as an older host sends it.
		if !scope.Module(schema.Report{Cause: push.Message}.Failures().Module()) {
			pushes[i].Message = ""
		}
	}
}

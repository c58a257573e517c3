package releases

import (
	"slices"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/schema"
)

// limitSteps reduces each step that changes a module outside the scope, such as a provider, to its progress.
func limitSteps(scope extension.Scope, steps []api.ReleaseStep) {
	for i, s := range steps {
		if !scope.Module(s.Module) {
			steps[i] = api.ReleaseStep{Kind: s.Kind, Node: s.Node, State: s.State}
		}
	}
}

// limitRelease removes the details of other modules from a release. Its message quotes the step that failed.
func limitRelease(scope extension.Scope, r *api.Release) {
	for _, s := range r.Steps {
		if s.State == api.StepFailed && r.State != api.ReleaseSucceeded && !scope.Module(s.Module) {
			r.Message = "a dependency failed on " + s.Node + "; an administrator can see why"
		}
	}
	limitSteps(scope, r.Steps)
}

// limitPlan removes the details of other modules from a plan.
func limitPlan(scope extension.Scope, plan *api.ReleasePlan) {
	limitSteps(scope, plan.Steps)
	plan.Warnings = slices.DeleteFunc(plan.Warnings, func(w api.PlanWarning) bool { return w.Module != "" && !scope.Module(w.Module) })
	for i, b := range plan.Blocked {
		if !scope.Module(b.Module) {
			plan.Blocked[i] = api.Blocked{Module: plan.Module, Reason: b.Reason, Message: "a dependency is held back", Remedy: "ask an administrator"}
		}
	}
}

// hideOtherCauses clears the message of each push that failed because of a module outside the scope.
func hideOtherCauses(scope extension.Scope, pushes []api.Release) {
	for i, push := range pushes {
		if !scope.Module(schema.ModuleOf(push.Message)) {
			pushes[i].Message = ""
		}
	}
}

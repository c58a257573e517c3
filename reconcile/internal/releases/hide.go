package releases

import (
	"cmp"
	"slices"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/delivery"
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
	delivery.LimitBlocked(scope, plan.Blocked)
	for i, b := range plan.Blocked {
		plan.Blocked[i].Module = cmp.Or(b.Module, plan.Module)
	}
	plan.Blocked = distinct(plan.Blocked)
}

// hideOtherCauses clears the message of each push that failed because of a module outside the scope.
func hideOtherCauses(scope extension.Scope, pushes []api.Release) {
	for i, push := range pushes {
		if !scope.Module(schema.ModuleOf(push.Message)) {
			pushes[i].Message = ""
		}
	}
}

package e2e

import (
	"fmt"
	"slices"

	"github.com/mesh-control/mesh/reconcile/api"
)

// checkAgreement compares what plan, behind, status and the dashboard's list of modules say about the journey's modules.
func (j *journey) checkAgreement() {
	j.t.Helper()
	var (
		plan      api.PlanOut
		behind    api.BehindOut
		status    api.Status
		dashboard api.ModuleOverviewOut
	)
	j.runMeshJSON(&plan, "plan") // first, because it waits for the declarations
	j.runMeshJSON(&behind, "call", "modules/behind", "{}")
	j.runMeshJSON(&status, "call", "system/status", "{}")
	j.runMeshJSON(&dashboard, "call", "modules/overview", fmt.Sprintf(`{"search": %q}`, j.module))
	for _, summary := range dashboard.Modules {
		module := summary.Module
		health := status.Health[slices.IndexFunc(status.Health, func(h api.ModuleHealth) bool { return h.Module == module })]
		inPlan := slices.ContainsFunc(plan.Modules, func(p api.ReleasePlan) bool { return p.Module == module }) ||
			slices.ContainsFunc(plan.Nodes, func(n api.NodePlan) bool {
				leavesVolume := func(b api.Blocked) bool { return b.Module == module && b.Volume != "" }
				return slices.Contains(n.RolledBack, module) || slices.ContainsFunc(n.Blocked, leavesVolume)
			})
		inBehind := slices.ContainsFunc(behind.Nodes, func(n api.BehindNode) bool { return slices.Contains(n.Modules, module) })
		if inBehind != inPlan || health.Behind != inPlan || summary.Behind != inPlan {
			j.t.Fatalf("%s is behind in the plan: %v, behind: %v, status: %v, the dashboard: %v", module, inPlan, inBehind, health.Behind, summary.Behind)
		}
		if summary.Deployed != nil && (health.Deployed == nil || health.Deployed.Commit.Hash != summary.Deployed.Commit.Hash) {
			j.t.Fatalf("%s serves %+v in the status, but %+v in the dashboard", module, health.Deployed, summary.Deployed)
		}
		if page, watched := j.watched.builtAt[module]; watched && summary.Deployed.Commit.Subject != fmt.Sprint("Page ", page) {
			j.t.Fatalf("%s reports the commit %q, want that of page %d", module, summary.Deployed.Commit.Subject, page)
		}
	}
}

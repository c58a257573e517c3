package dashboard

import (
	"net/url"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

// remedies returns the pages that address a module's problem, the most useful first.
func (r *request) remedies(m api.ModuleSummary) []link {
	if m.Problem == nil {
		return nil
	}
	base, problem := moduleURL(m.Module), m.Problem
	lost := problem.Stage == api.StageReplicas && m.State == api.ModuleUnknown
	unplaced := problem.Stage == api.StageReplicas && problem.Node == ""
	crashed := problem.Fault.Reason == schema.FaultExited || problem.Fault.Reason == schema.FaultJobFailed
	links := allowedLinks(
		link{Label: "Fetch and build again", URL: base + "/build", allowed: failsAt(m, api.StageCommit) && r.Can(api.BuildRequest.Action)},
		link{Label: "Show the build's log", URL: buildStage(m).URL, allowed: failsAt(m, api.StageBuild) && m.Build != nil && r.Can(api.BuildShow.Action)},
		link{Label: "Show the logs", URL: base + "/logs", allowed: failsAt(m, api.StageReplicas) && !lost && !unplaced && r.Can(api.ResourceLogs.Action)},
		link{Label: "Show the release", URL: releaseStage(m).URL, allowed: failsAt(m, api.StageRelease) && m.Release != nil && r.Can(api.ReleaseWatch.Action)},
		link{Label: "Show the jobs", URL: base + "/jobs", allowed: failsAt(m, api.StageJob) && r.Can(api.JobList.Action)},
		link{Label: "Set a variable", URL: base + "/config/set", allowed: crashed && r.Can(api.ConfigChange.Action)},
		link{Label: "Deploy again", URL: base + "/deploy?retry=1", allowed: failsAt(m, api.StageRelease) && r.Can(api.ReleaseStart.Action)},
		link{Label: "Open " + problem.Node, URL: "/nodes/" + url.PathEscape(problem.Node), allowed: lost && !unplaced && r.CanEverywhere(api.NodeShow.Action)},
		link{Label: "Invite a node", URL: "/invite-node", allowed: unplaced && r.CanEverywhere(api.NodeInvite.Action)},
	)
	if len(links) > 0 {
		links[0].Current = true
	}
	return links
}

package dashboard

import (
	"cmp"
	"strings"

	"github.com/mesh-control/mesh/internal/git/upload"
	"github.com/mesh-control/mesh/reconcile/api"
)

func planBuild(r *request) (*plan, error) {
	m, err := r.loadModule("")
	if err != nil {
		return nil, err
	}
	commit := *cmp.Or(m.Commit, &api.Commit{})
	p := &plan{
		Title: "Build " + m.Module, Verb: "Build", Back: backToModule(m), To: api.Version{Commit: commit}, ToLabel: "Last seen commit",
		Steps: buildSteps(m),
		basis: []string{commit.Hash, cmp.Or(m.Build, &api.Build{}).ID},
		apply: func(r *request) (string, error) {
			out, err := call(r, api.BuildRequest, api.BuildRequestIn{Modules: []string{m.Module}})
			if err != nil || len(out.Builds) == 0 {
				return "/builds", err
			}
			return "/builds/" + out.Builds[0].ID, nil
		},
	}
	switch {
	case failsAt(m.ModuleSummary, api.StageCommit):
		p.Warnings = []api.PlanWarning{{Message: m.Problem.Message, Remedy: m.Problem.Cause}}
	case isBuilding(m.ModuleSummary):
		p.Instead = []link{{Label: "Watch the current build", URL: "/builds/" + m.Build.ID}}
	case m.Built:
		p.Warnings = []api.PlanWarning{{Message: "this commit is already built, so the builder will probably find nothing to do"}}
	}
	return p, nil
}

func buildSteps(m moduleHeader) []planStep {
	fetch := planStep{Title: "fetch the head of the branch, which may be newer", Detail: joinDetails(m.Repository, m.Path)}
	if upload.ModuleOf(m.Repository) != "" {
		fetch = planStep{Title: "fetch the files that were uploaded last", Detail: m.Path}
	}
	if m.PromotedFrom != "" {
		fetch.Title = "fetch the commit that was promoted from " + m.PromotedFrom
	}
	return []planStep{fetch, {Title: "build " + m.Module + " and publish it to the registry"}}
}

const releaseDetail = "Providers start first, then release jobs, then one replica at a time. A failure restores the previous release."

// planBuildAndDeploy cannot list the steps of the release, which depend on the build.
func planBuildAndDeploy(r *request, m moduleHeader, in api.ReleaseIn) *plan {
	commit, nodes := *cmp.Or(m.Commit, &api.Commit{}), "one replica"
	if in.Place == nil {
		nodes = "its " + count(m.Replicas.Wanted, "replica")
	}
	deploy, steps, label := api.DeployIn{Module: m.Module, Retry: in.Retry}, buildSteps(m), "Last seen commit"
	if r.Query("build") == "" && commit.Hash != "" {
		deploy.Commit, label, steps[0].Title = commit.Hash, "", "fetch commit "+commit.Label()
	}
	p := &plan{
		Title: "Deploy " + m.Module, Verb: "Build and deploy", Back: backToModule(m), To: api.Version{Commit: commit}, ToLabel: label,
		Steps: append(steps, planStep{Title: "release that build on " + nodes, Detail: releaseDetail}),
		Instead: allowedLinks(
			link{Label: "Only build", URL: moduleURL(m.Module) + "/build", allowed: true},
			link{Label: "Deploy the head of the branch", URL: r.Link("build", "yes"), allowed: deploy.Commit != ""},
			link{Label: "Deploy the last build", URL: r.Link("build", "no"), allowed: m.Manifest != ""},
		),
		basis: []any{commit.Hash, cmp.Or(m.Build, &api.Build{}).ID, cmp.Or(m.Release, &api.Release{}).ID},
		apply: func(r *request) (string, error) {
			return startOperation(r, api.OperationDeploy, deploy)
		},
	}
	if failsAt(m.ModuleSummary, api.StageBuild) {
		p.warn("the last build failed", firstLine(m.Problem.Cause))
	}
	return p
}

// planRebuild applies a config whose build variables have changed.
func planRebuild(m moduleHeader, in api.ReleaseIn, preview api.ReleasePlan) *plan {
	p := &plan{
		Title: "Deploy " + m.Module, Verb: "Build and deploy", Back: backToModule(m), To: m.Version(preview.Previous),
		Steps: []planStep{
			{Title: "build the deployed commit again", Detail: "Its build reads " + strings.Join(preview.ChangedVariables, ", ") + "."},
			{Title: "release that build", Detail: releaseDetail},
		},
		basis: []any{preview.Hash, cmp.Or(m.Build, &api.Build{}).ID, cmp.Or(m.Release, &api.Release{}).ID},
		apply: func(r *request) (string, error) {
			return startOperation(r, api.OperationDeploy, api.DeployIn{Module: m.Module, Build: api.DeployedBuild, Place: in.Place})
		},
	}
	for _, change := range preview.Inputs {
		p.Facts = append(p.Facts, fact{"Changes", change.String()})
	}
	return p
}

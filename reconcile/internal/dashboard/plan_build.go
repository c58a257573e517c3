package dashboard

import (
	"cmp"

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
		Steps: []planStep{
			{Title: "fetch the head of the branch, which may be newer", Detail: joinDetails(m.Repository, m.Path)},
			{Title: "build " + m.Module + " and publish it to the registry"},
		},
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

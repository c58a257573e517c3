package dashboard

import (
	"slices"

	"github.com/mesh-control/mesh/reconcile/api"
)

func planStop(r *request) (*plan, error)  { return r.planStopped(true, "Stop", "stop") }
func planStart(r *request) (*plan, error) { return r.planStopped(false, "Start", "start") }

func (r *request) planStopped(stopped bool, verb, reason string) (*plan, error) {
	m, err := r.loadModule("")
	if err != nil {
		return nil, err
	}
	return r.planRelease(m, api.ReleaseIn{Module: m.Module, Kind: api.ReleaseScale, Stopped: &stopped, Reason: reason}, verb)
}

// planApply deploys the last build with the current config, secrets and domains.
func planApply(r *request) (*plan, error) {
	m, err := r.loadModule("")
	if err != nil {
		return nil, err
	}
	p, err := r.planRelease(m, api.ReleaseIn{Module: m.Module, KeepBuild: true}, "Deploy")
	if err != nil || r.Query("saved") == "" {
		return p, err
	}
	if p.Saved = "The change is saved. It takes effect when you deploy."; p.Nothing != "" {
		p.Saved = "The change is saved."
		p.warn("it changes no container", "a module from a Compose file gets only the variables that the file refers to, as ${NAME}")
	}
	return p, nil
}

// thenDeploy leads from a change that is pending until the next deploy to that deploy's plan.
func (p *plan) thenDeploy(m moduleHeader) *plan {
	p.Steps = append(p.Steps, planStep{Title: "leave the replicas unchanged until the next deploy"})
	apply := p.apply
	p.apply = func(r *request) (string, error) {
		location, err := apply(r)
		if err != nil {
			return "", err
		}
		if r.Can(api.ReleaseStart.Action) && m.Manifest != "" && len(m.Replicas.Nodes) > 0 {
			location = moduleURL(m.Module) + "/apply?saved=1"
		}
		return location, nil
	}
	return p
}

func planCancelBuild(r *request) (*plan, error) {
	m, err := r.loadModule("")
	if err != nil || !isBuilding(m.ModuleSummary) {
		return &plan{Title: "Cancel a build", Back: backToModule(m), Nothing: m.Module + " has no unfinished build"}, err
	}
	return callPlan("Cancel the build of "+m.Module, "Cancel the build", backToModule(m), api.BuildCancel, api.BuildCancelIn{ID: m.Build.ID},
		planStep{Title: "cancel build " + api.Short(m.Build.ID)}), nil
}

func planCancelRelease(r *request) (*plan, error) {
	m, err := r.loadModule("")
	if err != nil || !isReleasing(m.ModuleSummary) {
		return &plan{Title: "Cancel a release", Back: backToModule(m), Nothing: m.Module + " has no unfinished release"}, err
	}
	back := link{Label: m.Release.Name(), URL: releaseURL(m.Module, m.Release.ID)}
	return callPlan("Cancel "+back.Label, "Cancel the release", back, api.ReleaseCancel, api.ReleaseRef{ID: m.Release.ID},
		planStep{Title: "cancel " + back.Label}, planStep{Title: "roll back the replicas that it has changed"}), nil
}

func planRunJob(r *request) (*plan, error) {
	in, back := api.JobStartIn{Module: r.module(), Job: r.Query("job")}, r.backToTab("Jobs")
	list, err := call(r, api.JobList, api.JobListIn{Module: in.Module})
	if err != nil {
		return nil, err
	}
	if !slices.ContainsFunc(list.Jobs, func(j api.Job) bool { return j.Name == in.Job }) {
		return &plan{Title: "Run a job", Back: back, Nothing: "choose one of the module's deployed jobs"}, nil
	}
	return &plan{
		Title: "Run " + in.Job, Verb: "Run", Back: back, Steps: []planStep{{Title: "run " + in.Module + "/" + in.Job + " once, on one of the module's nodes"}},
		apply: func(r *request) (string, error) {
			run, err := call(r, api.JobStart, in)
			if !r.Can(api.JobLog.Action) {
				return back.URL, err
			}
			return moduleURL(in.Module) + "/runs/" + run.ID, err
		},
	}, nil
}

func planCancelJob(r *request) (*plan, error) {
	ref := api.JobRunRef{Module: r.module(), ID: r.http.PathValue("run")}
	list, err := call(r, api.JobRuns, api.JobRunsIn{Module: ref.Module, Limit: api.MaxPageSize})
	if err != nil {
		return nil, err
	}
	i := slices.IndexFunc(list.Runs, func(run api.JobRun) bool { return run.ID == ref.ID })
	if i < 0 {
		return nil, errNoPage
	}
	run := list.Runs[i]
	p := callPlan("Cancel "+run.Job, "Cancel the run", r.backToTab("Jobs"), api.JobCancel, ref, planStep{Title: "stop " + run.Job + " on " + run.Node})
	if run.Done() {
		p.Nothing = "the run has ended"
	}
	return p, nil
}

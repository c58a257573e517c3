package dashboard

import (
	"cmp"

	"github.com/mesh-control/mesh/internal/git/upload"
	"github.com/mesh-control/mesh/reconcile/api"
)

var autoEffects = map[string]string{
	api.AutoOff: "wait for an operator", api.AutoBuild: "are built, but not deployed", api.AutoDeploy: "are built and deployed",
}

// autoPolicy returns the policy for a module's new commits. It returns "" for an uploaded directory, for a preview, whose policy is
// that of all previews, and if the operator may not read it.
func (r *request) autoPolicy(m moduleHeader) (policy string, err error) {
	if upload.ModuleOf(m.Repository) != "" {
		return "", nil
	}
	repositories, err := callIfAllowed(r, api.RepositoryList, api.None{})
	if err != nil {
		return "", err
	}
	for _, repository := range repositories.Repositories {
		if repository.URL == m.Repository {
			policy = cmp.Or(repository.Auto, api.AutoOff)
		}
	}
	if m.Environment == "" {
		return policy, nil
	}
	environments, err := callIfAllowed(r, api.EnvironmentList, api.None{})
	if err != nil {
		return "", err
	}
	for _, e := range environments.Environments {
		if e.URL == m.Repository && e.Name == m.Environment && !e.Preview {
			return cmp.Or(e.Auto, policy), nil
		}
	}
	return "", nil
}

func autoForm(r *request) (*form, error) {
	m, err := r.loadModule("")
	if err != nil {
		return nil, err
	}
	policy, err := r.autoPolicy(m)
	if err != nil {
		return nil, err
	}
	if policy == "" {
		return nil, &api.Error{
			Code: api.CodeConflict, Message: m.Module + " has no policy of its own for new commits",
			Remedy: "deploy an uploaded directory with mesh deploy; for previews, run mesh repo auto URL deploy --env previews",
		}
	}
	mode := field{Name: "mode", Label: "New commits", Kind: fieldChoice, Value: policy}
	for _, value := range []string{api.AutoOff, api.AutoBuild, api.AutoDeploy} {
		mode.Choices = append(mode.Choices, choice{value, autoEffects[value]})
	}
	return &form{Title: "Deploy on push", Back: r.backToTab("Settings"), Fields: []field{mode}}, nil
}

func planAuto(r *request) (*plan, error) {
	m, err := r.loadModule("")
	if err != nil {
		return nil, err
	}
	in := api.RepositoryAutoIn{URL: m.Repository, Environment: m.Environment, Mode: r.value("mode")}
	scope := "the repository, and of its environments that have no policy of their own"
	if in.Environment != "" {
		scope = "the environment " + in.Environment
	}
	return callPlan("Deploy on push", "Save", r.backToTab("Settings"), api.RepositoryAuto, in, planStep{
		Title:  "new commits of " + in.URL + " " + autoEffects[in.Mode],
		Detail: "This starts with the current commit. It applies to every module of " + scope + ".",
	}), nil
}

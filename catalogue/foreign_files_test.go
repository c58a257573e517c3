package catalogue_test

import (
	"maps"
	"testing"

	"github.com/mesh-control/mesh/internal/test/testenv"
)

func TestApplicationsOwnModuleFileIsNoModule(t *testing.T) {
	t.Parallel()
	repo := testenv.Git(t)
	repo.Write("module.json", `{"name": "shop"}`)
	repo.Write("Modules/Blog/module.json", `{"name": "Blog", "alias": "blog"}`)
	repo.Write("worker/module.json", `{"name": "worker"}`)
	repo.Write("mistaken/module.json", `{"name": "mistaken", "resources": 1}`)
	hash := repo.Commit("first")
	r := startCatalogue(t)
	r.addRepository(repo.URL(), "")
	r.waitForCommit(repo.URL(), hash)
	states := map[string]string{}
	for _, s := range r.listSources() {
		states[s.Path] = s.State
	}
	if want := map[string]string{"": "ok", "worker": "ok", "mistaken": "invalid"}; !maps.Equal(states, want) {
		t.Errorf("states = %v, want %v", states, want)
	}
}

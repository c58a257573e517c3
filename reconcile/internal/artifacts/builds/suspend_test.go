package builds_test

import (
	"strings"
	"testing"

	"github.com/mesh-control/mesh/catalogue"
	"github.com/mesh-control/mesh/reconcile/api"
)

func TestBuildBehindSkipsSuspendedSources(t *testing.T) {
	m := newMesh(t)
	m.RecordBuilds(newManifest("web", "1", withCurrentRecipe))
	m.Source("web", "2")
	m.RecordBuilds(newManifest("api", "1", withCurrentRecipe))
	m.Source("api", "1")
	buildBehind := func() int { return len(mustCall(m, api.BuildRequest, api.BuildRequestIn{Behind: true}).Builds) }

	mustCall(m, api.RepositorySuspend, api.RepositorySuspendIn{URL: repository, Suspended: true})
	if r := mustCall(m, api.RepositoryList, api.None{}).Repositories[0]; r.State != "suspended" ||
		!strings.Contains(r.Remedy, "mesh repo resume "+repository) {
		t.Errorf("repository = %+v, want suspended with the resume command", r)
	}
	web := m.ModuleStatus("web")
	other := m.ModuleStatus("api")
	if web.State != catalogue.StateSuspended || len(web.Reasons) != 2 || web.Reasons[1].Code != catalogue.Suspended {
		t.Errorf("changed module = %+v, want suspended with 2 reasons", web)
	}
	if other.State != catalogue.StateSuspended || len(other.Reasons) != 0 || other.Suspended == "" {
		t.Errorf("current module = %+v, want suspended with no reasons", other)
	}
	out := mustCall(m, api.ModuleBehind, api.None{})
	if len(out.Modules) != 1 || len(out.Unread) != 1 || out.Unread[0].State != "suspended" {
		t.Errorf("behind = %+v, want one module and one suspended repository", out)
	}
	if n := buildBehind(); n != 0 {
		t.Errorf("builds for a suspended repository = %d, want 0", n)
	}
	mustCall(m, api.ModuleSuspend, api.ModuleSuspendIn{Module: "web", Suspended: true})
	mustCall(m, api.RepositorySuspend, api.RepositorySuspendIn{URL: repository})
	if web := m.ModuleStatus("web"); web.State != catalogue.StateSuspended || !strings.Contains(web.Suspended, "suspended by anna") {
		t.Errorf("module = %+v, want suspended by anna", web)
	}
	if other := m.ModuleStatus("api"); other.State != catalogue.StateOK {
		t.Errorf("module after resuming its repository = %+v, want ok", other)
	}
	if n := buildBehind(); n != 0 {
		t.Errorf("builds for a suspended module = %d, want 0", n)
	}
	if why := mustCall(m, api.ModuleWhy, api.WhyIn{Module: "web"}); !strings.Contains(why.Next, "mesh module resume web") {
		t.Errorf("next = %q, want mesh module resume web", why.Next)
	}
	mustCall(m, api.ModuleSuspend, api.ModuleSuspendIn{Module: "web"})
	if n := buildBehind(); n != 1 {
		t.Errorf("builds after resuming = %d, want 1", n)
	}
	expectAPIError(m, api.ModuleSuspend, api.ModuleSuspendIn{Module: "web"}, api.CodeConflict, "not suspended")
	expectAPIError(m, api.ModuleSuspend, api.ModuleSuspendIn{Module: "none", Suspended: true}, api.CodeNotFound, "none")
	expectAPIError(m, api.RepositorySuspend, api.RepositorySuspendIn{URL: "https://forge.example/none", Suspended: true}, api.CodeNotFound, "none")
}

func TestSuspendedModuleIsBuiltWhenNamed(t *testing.T) {
	m := newMesh(t)
	m.Source("web", "1")
	mustCall(m, api.ModuleSuspend, api.ModuleSuspendIn{Module: "web", Suspended: true})
	if out := mustCall(m, api.BuildRequest, api.BuildRequestIn{Modules: []string{"web"}}); len(out.Builds) != 1 {
		t.Errorf("builds = %+v, want one", out.Builds)
	}
}

func TestMissingCatalogueHeartbeatIsReported(t *testing.T) {
	m := newMesh(t)
	finding := func() *api.Finding {
		for _, f := range mustCall(m, api.SystemSelfCheck, api.None{}).Findings {
			if f.Check == "catalogue.silent" {
				return &f
			}
		}
		return nil
	}
	state := func() string { return mustCall(m, api.ModuleBehind, api.None{}).Catalogue.State }
	if state() != api.CatalogueOK || finding() != nil {
		t.Errorf("catalogue state = %s, finding = %+v; want ok and no finding", state(), finding())
	}
	for want, change := range map[string]string{
		api.CatalogueSilent: `UPDATE catalogue.instances SET poll = '1 minute', led_at = now() - interval '5 minutes'`,
		api.CatalogueAbsent: `UPDATE catalogue.instances SET led_at = NULL`,
	} {
		if _, err := m.Pool.Exec(t.Context(), change); err != nil {
			t.Fatal(err)
		}
		if state() != want || mustCall(m, api.SystemStatus, api.None{}).Catalogue.State != want {
			t.Errorf("the catalogue is %s, want %s", state(), want)
		}
		if f := finding(); f == nil || f.Severity != "error" || f.Fix == "" {
			t.Errorf("%s: finding = %+v, want an error with a fix", want, f)
		}
	}
	m.RecordCatalogueHeartbeat()
	if state() != api.CatalogueOK {
		t.Errorf("catalogue state after a heartbeat = %s, want ok", state())
	}
}

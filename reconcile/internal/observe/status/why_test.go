package status

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mesh-control/mesh/catalogue"
	"github.com/mesh-control/mesh/internal/git/upload"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/schema"
)

// For every problem that `mesh why` reports, it must suggest a command that fixes it, and never `mesh why`
// again.
func TestWhyReasonsAndNextStep(t *testing.T) {
	t.Parallel()
	const id = "0123456789abcdef0123456789abcdef"
	ended := time.Now()
	commit := strings.Repeat("a", 40)
	for name, c := range map[string]struct {
		change  func(k *moduleDetails)
		reasons []string // expected reason codes, in order
		next    string
	}{
		"healthy": {func(*moduleDetails) {}, nil, ""},
		"drained": {
			func(k *moduleDetails) { k.nodes[0].Modules, k.nodes[0].Cordoned = nil, "cordoned by anna" },
			[]string{"NotAssigned"}, "mesh node uncordon n1",
		},
		"invalid and never built": {
			func(k *moduleDetails) {
				k.module = api.ModuleStatus{Module: "web", State: catalogue.StateInvalid, Commit: commit, Error: "web/module.json:1:1: no"}
				k.last = nil
				markBlocked(k, compose.NotBuilt, "mesh why web")
			},
			[]string{"invalid", "NotBuilt"}, "correct it and commit",
		},
		"removed but running": {
			func(k *moduleDetails) { k.module.State, k.module.Error = catalogue.StateRemoved, "not there" },
			[]string{"removed"}, "mesh stop web",
		},
		"repository removed": {
			func(k *moduleDetails) {
				k.module.State, k.module.Error, k.repository = catalogue.StateRemoved, "no longer watched", nil
			},
			[]string{"removed"}, "mesh repo add https://forge.example/a",
		},
		"removed and unassigned": {
			func(k *moduleDetails) {
				k.module.State, k.module.Error, k.module.Nodes, k.nodes = catalogue.StateRemoved, "not there", nil, nil
			},
			[]string{"removed", "NotAssigned"}, "",
		},
		"name conflict": {
			func(k *moduleDetails) { k.module.Error = "at two places" }, []string{"conflict"}, "rename one of the modules",
		},
		"name conflict with a snapshot": {
			func(k *moduleDetails) {
				k.module.Error = "at two places"
				k.module.Repository = upload.URL("git.test", k.module.Module)
				k.module.Rivals = []string{"https://git.test/web.git"}
			},
			[]string{"conflict"}, "mesh repo add https://git.test/web.git --confirm web",
		},
		"behind": {
			func(k *moduleDetails) { markBehind(k, catalogue.SourceChanged) }, []string{"SourceChanged"}, "mesh build --behind",
		},
		"behind, and being built": {
			func(k *moduleDetails) {
				markBehind(k, catalogue.SourceChanged)
				k.last, k.builderConnected = &api.Build{ID: id, State: "running"}, true
			},
			[]string{"SourceChanged"}, "mesh builds logs -f 0123456789ab",
		},
		"behind with no builder": {
			func(k *moduleDetails) {
				markBehind(k, catalogue.SourceChanged)
				k.last = &api.Build{ID: id, State: "queued"}
			},
			[]string{"NoBuilder", "SourceChanged"}, "mesh doctor",
		},
		"last build failed": {
			func(k *moduleDetails) {
				markBehind(k, catalogue.SourceChanged, catalogue.LastBuildFailed)
				k.module.State = catalogue.StateFailed
				k.last = &api.Build{ID: id, State: "failed", Ended: ended, Error: &schema.BuildError{Reason: "CompileFailed"}}
			},
			[]string{"CompileFailed", "SourceChanged", "LastBuildFailed"}, "mesh builds show 0123456789ab",
		},
		"an older source failed": {
			func(k *moduleDetails) {
				markBehind(k, catalogue.SourceChanged)
				k.last = &api.Build{ID: id, State: "failed", Ended: ended, Error: &schema.BuildError{Reason: "CompileFailed"}}
			},
			[]string{"CompileFailed", "SourceChanged"}, "mesh build --behind",
		},
		"suspended": {
			func(k *moduleDetails) {
				markBehind(k, catalogue.SourceChanged, catalogue.Suspended)
				k.module.Suspended = "suspended by anna"
			},
			[]string{"SourceChanged", "Suspended"}, "mesh module resume web",
		},
		"repository suspended": {
			func(k *moduleDetails) {
				markBehind(k, catalogue.SourceChanged, catalogue.Suspended)
				k.module.Suspended, k.repository.State, k.repository.Remedy = "its repository is", "suspended", "mesh repo resume https://forge.example/a"
			},
			[]string{"suspended", "SourceChanged", "Suspended"}, "mesh repo resume https://forge.example/a",
		},
		"repository unreachable": {
			func(k *moduleDetails) {
				k.repository.State, k.repository.Remedy = "Unreachable", "check the connection"
			},
			[]string{"Unreachable"}, "check the connection",
		},
		"catalogue silent": {
			func(k *moduleDetails) { k.catalogue.State = api.CatalogueSilent }, []string{"CatalogueSilent"}, "mesh doctor",
		},
		"blocked": {
			func(k *moduleDetails) {
				markBlocked(k, compose.SecretNotGiven, "mesh secret give web licence --node n1")
			},
			[]string{"SecretNotGiven"}, "mesh secret give web licence --node n1",
		},
		"not pushed": {
			func(k *moduleDetails) { k.nodes[0].Modules[0].Declared = "sha256:new" },
			[]string{"DeclarationChanged", "NotApplied"}, "mesh deploy web --no-build",
		},
		"a setting changed and is not pushed": {
			func(k *moduleDetails) {
				k.nodes[0].Reasons = []api.Reason{{Code: "DeclarationChanged", Message: "its configuration changed"}}
			},
			[]string{"DeclarationChanged"}, "mesh deploy web --keep-build, or mesh plan n1",
		},
		"another module of its node changed": {
			func(k *moduleDetails) {
				k.nodes[0].Reasons = []api.Reason{{Code: "DeclarationChanged", Message: "site was assigned"}}
				k.nodes[0].Modules = append(k.nodes[0].Modules, api.NodeModule{Module: "site", Declared: "sha256:new"})
			},
			nil, "",
		},
		"pushed and not applied": {
			func(k *moduleDetails) {
				k.nodes[0].Modules[0].Declared, k.nodes[0].Modules[0].Told = "sha256:new", "sha256:new"
			},
			[]string{"NotApplied"}, "mesh node show n1",
		},
		"apply failed": {
			func(k *moduleDetails) {
				k.nodes[0].Modules[0].Declared, k.nodes[0].Modules[0].Told = "sha256:new", "sha256:new"
				k.nodes[0].Outcome, k.nodes[0].Cause, k.nodes[0].FailedResource = "failed", "web/server: it does not stay up", "web/server"
			},
			[]string{"NotApplied"}, "correct it and commit, then mesh deploy web",
		},
		"apply of another module failed": {
			func(k *moduleDetails) {
				k.nodes[0].Modules[0].Declared, k.nodes[0].Modules[0].Told = "sha256:new", "sha256:new"
				k.nodes[0].Outcome, k.nodes[0].Cause, k.nodes[0].FailedResource = "failed", "website/server: it does not stay up", "website/server"
			},
			[]string{"NotApplied"}, "mesh node show n1",
		},
		"first apply failed": {
			func(k *moduleDetails) {
				k.nodes[0].Modules[0].State = api.NodeModuleFailing
				k.nodes[0].Outcome, k.nodes[0].Cause, k.nodes[0].FailedResource = "failed", "web/server: it does not stay up", "web/server"
			},
			[]string{"Failing"}, "correct it and commit, then mesh deploy web",
		},
		"applied and failing": {
			func(k *moduleDetails) { k.nodes[0].Modules[0].State = api.NodeModuleFailing }, []string{"Failing"}, "mesh node show n1",
		},
		"node silent": {
			func(k *moduleDetails) { k.nodes[0].State = api.NodeSilent }, []string{"Silent"}, "check that mesh-host is running on n1",
		},
		"unassigned and still running": {
			func(k *moduleDetails) { k.nodes[0].Modules[0].Declared, k.module.Nodes = "", []string{"n2"} },
			[]string{"DeclarationChanged", "NotApplied"}, "mesh deploy web --keep-build",
		},
		"the last replica is unassigned and still running": {
			func(k *moduleDetails) { k.nodes[0].Modules[0].Declared, k.module.Nodes = "", nil },
			[]string{"DeclarationChanged", "NotApplied"}, "mesh deploy web --keep-build --replicas 0",
		},
		"not assigned": {
			func(k *moduleDetails) { k.nodes = nil }, []string{"NotAssigned"}, "mesh assign web --node NODE",
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			k := moduleDetails{
				module: api.ModuleStatus{
					Module: "web", Repository: "https://forge.example/a", State: catalogue.StateOK, Commit: commit, Digest: "sha256:old", Nodes: []string{"n1"},
				},
				catalogue:  api.Catalogue{State: api.CatalogueOK},
				repository: &api.Repository{URL: "https://forge.example/a", State: catalogue.StateOK},
				last:       &api.Build{ID: id, State: "built", Ended: ended},
				nodes: []api.Node{{Name: "n1", State: api.NodeApplied, Modules: []api.NodeModule{
					{Module: "web", Running: "sha256:old", Told: "sha256:old", Declared: "sha256:old", State: api.NodeModuleRunning},
				}}},
			}
			c.change(&k)
			why := k.explain()
			var reasons []string
			for _, fact := range why.Facts {
				if fact.OK != (fact.Reason == "") {
					t.Errorf("%s: ok is %v with reason %q", fact.Fact, fact.OK, fact.Reason)
				}
				if !fact.OK {
					reasons = append(reasons, fact.Reason)
				}
			}
			if !slices.Equal(reasons, c.reasons) {
				t.Errorf("reasons %q, want %q", reasons, c.reasons)
			}
			if !strings.HasPrefix(why.Next, c.next) || (c.next == "" && why.Next != "") {
				t.Errorf("next %q, want %q", why.Next, c.next)
			}
		})
	}
}

func markBehind(k *moduleDetails, codes ...string) {
	k.module.State = catalogue.StateBehind
	for _, code := range codes {
		k.module.Reasons = append(k.module.Reasons, api.Reason{Code: code, Message: code})
	}
}

func markBlocked(k *moduleDetails, reason, remedy string) {
	k.nodes[0].Modules[0] = api.NodeModule{
		Module: "web", State: api.NodeModuleBlocked, Blocked: []api.Blocked{{Module: "web", Reason: reason, Remedy: remedy}},
	}
}

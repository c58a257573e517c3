package main

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/mesh-control/mesh/reconcile/api"
)

func TestREADMEMatchesCLIOutput(t *testing.T) {
	t.Parallel()
	text, err := os.ReadFile("../../README.md")
	if err != nil {
		t.Fatal(err)
	}
	const first, second, source = "ea1469637022", "c95e3d3fe123", "1beed1035021"
	never := []api.Reason{{Message: "never built; its source stands at commit " + first}}
	now := time.Now()
	module := func(name, digest, commit string, nodes ...string) api.ModuleStatus {
		return api.ModuleStatus{Module: name, State: "ok", Digest: digest, BuiltFrom: commit, Nodes: nodes}
	}
	for name, show := range map[string]func(a *app){
		"behind, at first": func(a *app) {
			a.printBehind(api.BehindOut{Catalogue: api.Catalogue{State: api.CatalogueOK}, Modules: []api.ModuleStatus{
				{Module: "cache", Commit: first, Reasons: never}, {Module: "motd", Commit: first, Reasons: never},
				{Module: "site", Commit: first, Reasons: never}, {Module: "uploads", Commit: first, Reasons: never},
			}})
		},
		"behind, after a commit": func(a *app) {
			a.printBehind(api.BehindOut{Catalogue: api.Catalogue{State: api.CatalogueOK}, Modules: []api.ModuleStatus{
				{Module: "uploads", Commit: second, BuiltFrom: first,
					Reasons: []api.Reason{{Message: "source changed from commit " + first + " to " + second}}},
			}})
		},
		"build": func(a *app) {
			a.printBuildResult(api.Build{
				Module: "motd", State: "built", Digest: "sha256:17fea922b8f2" + strings.Repeat("0", 52),
				Started: now, Ended: now.Add(2400 * time.Millisecond),
			})
		},
		"plan": func(a *app) {
			plan := api.NodePlan{Node: "n1", Hash: "766169c42110", Changes: make([]api.Change, 13)}
			for i := range plan.Changes {
				plan.Changes[i] = api.Change{Action: "create", Type: "archive", Resource: "site/files",
					Detail: "/var/lib/mesh/site/www sha256:1ae32c13b966" + strings.Repeat("0", 52)}
			}
			a.printPlan(api.PlanOut{Nodes: []api.NodePlan{plan}})
		},
		"push": func(a *app) {
			a.printPushed([]api.NodePush{{Node: "n1", Generation: 4, State: "applied"}})
		},
		"status": func(a *app) {
			a.printStatus(api.Status{
				Mesh: "mesh", Version: source + strings.Repeat("0", 28), Catalogue: api.Catalogue{State: api.CatalogueOK},
				Nodes: []api.Node{{Name: "n1", Address: "172.17.0.1", State: "applied", Applied: 4, Pushed: 4,
					Modules: make([]api.NodeModule, 8), LastReport: now}},
				Modules: []api.ModuleStatus{
					module("builder", "f48d87470974", source, "n1"), module("cache", "2d796828d59c", first, "n1"),
					module("catalogue", "6eec6d9de19d", source, "n1"), module("controller", "1621b63486b6", source, "n1"),
					module("uploads", "a35343d3557b", second, "n1"), module("wireguard", "5141db47b337", source),
				},
				Repositories: []api.Repository{
					{URL: "http://172.17.0.1:7407/examples.git", State: "ok", Commit: second, Modules: 4, LastSuccess: now.Add(-23 * time.Second)},
					{URL: "http://172.17.0.1:7407/mesh.git", Ref: "refs/heads/main", State: "ok", Commit: source,
						Modules: 9, LastSuccess: now.Add(-61 * time.Second)},
				},
				Builders: []api.Builder{{Node: "n1", Account: "builder.n1", Connected: true, LastBuild: now.Add(-5 * time.Second)}},
			})
		},
	} {
		var out bytes.Buffer
		show(&app{stdout: &out, stderr: &out})
		for line := range strings.Lines(out.String()) {
			if !strings.Contains(string(text), "\n"+line) {
				t.Errorf("%s: the README lacks the line\n%s\nof the output\n%s", name, line, out.String())
				break
			}
		}
	}
}

func TestREADMELinksEveryPage(t *testing.T) {
	t.Parallel()
	text, err := os.ReadFile("../../README.md")
	if err != nil {
		t.Fatal(err)
	}
	pages, err := filepath.Glob("../../docs/*.md")
	if err != nil || len(pages) == 0 {
		t.Fatalf("found %d pages, %v, want at least one", len(pages), err)
	}
	for _, page := range pages {
		if name := filepath.Base(page); !strings.Contains(string(text), "](docs/"+name+")") {
			t.Errorf("the README does not link docs/%s", name)
		}
	}
}

package status_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

// buildModuleAtPath builds a path of the test repository and waits for the result.
func (m *mesh) buildModuleAtPath(path string) api.Build {
	m.t.Helper()
	return m.WaitForBuilds(mustCall(m, api.BuildRequest, api.BuildRequestIn{Repository: repository, Path: path}).Builds)[0]
}

// mustGetSingleTrace runs `mesh trace` for a module, node, commit or digest, and fails the test unless there
// is exactly one result.
func (m *mesh) mustGetSingleTrace(subject string) api.TraceChain {
	m.t.Helper()
	out := mustCall(m, api.ModuleTrace, api.TraceIn{Subject: subject})
	if len(out.Chains) != 1 {
		m.t.Fatalf("trace %s = %+v, want one chain", subject, out.Chains)
	}
	return out.Chains[0]
}

func stateOnNode(chain api.TraceChain, node string) string {
	at := slices.IndexFunc(chain.Nodes, func(n api.TraceNode) bool { return n.Node == node })
	if at < 0 {
		return ""
	}
	return chain.Nodes[at].State
}

func TestTraceLinksCommitToBuild(t *testing.T) {
	m := newMesh(t)
	m.Source("web", "1")
	if before := m.mustGetSingleTrace("web"); before.Digest != "" || !strings.Contains(before.Answer, "not been built") || before.Next != "mesh build --behind" {
		t.Errorf("trace before the build = %+v, want unbuilt with next step mesh build --behind", before)
	}
	m.StartBuilder("n1", successfulBuildFunc("1"))
	build := m.buildModuleAtPath("modules/web")
	want := buildResult(newManifest("web", "1", withCurrentRecipe))
	chain := m.mustGetSingleTrace("web")
	if chain.Digest != want.Digest || chain.Commit != want.Commit || !chain.Current {
		t.Errorf("the entry is %s of commit %s, want %s of %s", chain.Digest, chain.Commit, want.Digest, want.Commit)
	}
	if len(chain.Builds) != 1 || chain.Builds[0].ID != build.ID || chain.Seen.IsZero() {
		t.Errorf("builds = %+v, seen = %s; want one build and a timestamp", chain.Builds, chain.Seen)
	}
	if chain.Next != "mesh assign web --node NODE" {
		t.Errorf("next = %q, want the assign command", chain.Next)
	}
}

func TestTraceShowsDeploymentStage(t *testing.T) {
	m := newMesh(t)
	n := m.AddNode("n1")
	n.ConsumeDeclarations()
	m.AddNode("n2")
	version := "1"
	m.StartBuilder("n1", func(job schema.Job) *schema.Result { return successfulBuildFunc(version)(job) })
	step := func(v string) string {
		version = v
		m.Source("web", v)
		m.buildModuleAtPath("modules/web")
		return hex40("web" + v)
	}
	first := step("1")
	m.Assign("web", "n1")
	m.Assign("web", "n2")
	m.PlanAndPush("n1")
	n.ReportApplied(n.NextDeclaration())
	second := step("2")
	m.Source("web", "3")
	third := hex40("web3")

	pushed, built, seen := m.mustGetSingleTrace(first), m.mustGetSingleTrace(second), m.mustGetSingleTrace(third)
	if stateOnNode(pushed, "n1") != "running" || stateOnNode(pushed, "n2") != "" || pushed.Current {
		t.Errorf("trace of the deployed commit = %+v, want running on n1 only", pushed)
	}
	if stateOnNode(built, "n1") != "declared" || stateOnNode(built, "n2") != "declared" || !built.Current || built.Next != "mesh deploy web --no-build" {
		t.Errorf("trace of the built commit = %+v, want declared on n1 and n2", built)
	}
	if len(seen.Nodes) != 0 || seen.Digest != "" || seen.Next != "mesh build --behind" {
		t.Errorf("trace of the unbuilt commit = %+v, want no digest or nodes", seen)
	}
	for words, chain := range map[string]api.TraceChain{
		"it runs on n1": pushed, "it is built and not pushed to n1, n2": built, "it has not been built yet": seen,
	} {
		if chain.Answer != words {
			t.Errorf("the answer is %q, want %q", chain.Answer, words)
		}
	}

	m.PlanAndPush("n1")
	if sent := m.mustGetSingleTrace(second); stateOnNode(sent, "n1") != "pushed" ||
		sent.Answer != "it is pushed to and not applied by n1; is built and not pushed to n2" {
		t.Errorf("trace after the push = %+v, want pushed to n1 only", sent)
	}
	n.ReportApplied(n.NextDeclaration())
	if old := m.mustGetSingleTrace(first); stateOnNode(old, "n1") != "replaced" || old.Nodes[0].PushedAt.IsZero() {
		t.Errorf("trace of the old commit = %+v, want replaced on n1", old)
	}
	if now := m.mustGetSingleTrace(second[:8]); stateOnNode(now, "n1") != "running" || now.Nodes[0].Generation != 2 || now.Nodes[0].PushedBy != "anna" {
		t.Errorf("trace of the new commit = %+v, want running in generation 2", now)
	}
}

func TestTraceAcceptsEverySubjectKind(t *testing.T) {
	m := newMesh(t)
	n := m.AddNode("n1")
	n.ConsumeDeclarations()
	m.Source("web", "1")
	m.Source("bad", "1")
	m.StartBuilder("n1", func(job schema.Job) *schema.Result {
		if job.Path == "modules/bad" {
			return compileErrorResult(job, "1", "it does not compile")
		}
		return successfulBuildFunc("1")(job)
	})
	build := m.buildModuleAtPath("modules/web")
	m.Assign("web", "n1")
	m.PlanAndPush("n1")
	n.ReportApplied(n.NextDeclaration())
	digest := buildResult(newManifest("web", "1", withCurrentRecipe)).Digest
	for subject, kind := range map[string]string{
		digest: "digest", digest[7:15]: "digest", build.ID: "build", "web": "module", "n1": "node", build.Commit: "commit",
	} {
		out := mustCall(m, api.ModuleTrace, api.TraceIn{Subject: subject})
		if out.Kind != kind || len(out.Chains) != 1 || out.Chains[0].Digest != digest || stateOnNode(out.Chains[0], "n1") != "running" {
			t.Errorf("trace of %s %s = %+v, want web running on n1", kind, subject, out)
		}
	}
	m.buildModuleAtPath("modules/bad")
	if bad := m.mustGetSingleTrace(hex40("bad1")); !strings.Contains(bad.Answer, "it does not compile") || !strings.HasPrefix(bad.Next, "mesh builds show ") {
		t.Errorf("trace of a failed build = %+v, want its error and mesh builds show", bad)
	}
	expectAPIError(m, api.ModuleTrace, api.TraceIn{Subject: "nothing"}, api.CodeNotFound, `"nothing"`, "mesh status")
	expectAPIError(m, api.ModuleTrace, api.TraceIn{Subject: strings.Repeat("0", 40)}, api.CodeNotFound, "no module source or build matches", "mesh repo ls")
	expectAPIError(m, api.ModuleTrace, api.TraceIn{Subject: "ab"}, api.CodeNotFound, "four")
}

func TestGraphResolvesRequirements(t *testing.T) {
	m := newMesh(t)
	provides := func(name string) func(*schema.Manifest) {
		return func(m *schema.Manifest) { m.Provides = []schema.Provision{{Name: name, Scope: "mesh", Port: 5432}} }
	}
	m.RecordBuilds(
		newManifest("web", "1", func(m *schema.Manifest) {
			m.Requires = []schema.Requirement{{Name: "postgresql"}, {Name: "cache"}, {Name: "search", Optional: true}}
		}),
		newManifest("pg", "1", provides("postgresql")), newManifest("redis", "1", provides("cache")), newManifest("valkey", "1", provides("cache")),
		newManifest("alone", "1", nil),
	)
	names := func(in api.GraphIn) (names []string, edges map[string]api.GraphEdge) {
		out := mustCall(m, api.ModuleGraph, in)
		edges = map[string]api.GraphEdge{}
		for _, module := range out.Modules {
			names = append(names, module.Module)
		}
		for _, edge := range out.Edges {
			edges[edge.Provision] = edge
		}
		return names, edges
	}
	all, edges := names(api.GraphIn{})
	if !slices.Equal(all, []string{"alone", "pg", "redis", "valkey", "web"}) {
		t.Errorf("modules = %v, want all five", all)
	}
	for provision, want := range map[string]api.GraphEdge{
		"postgresql": {State: api.EdgeResolved, Providers: []string{"pg"}},
		"cache":      {State: api.EdgeAmbiguous, Providers: []string{"redis", "valkey"}},
		"search":     {State: api.EdgeUnresolved, Providers: []string{}, Optional: true},
	} {
		if got := edges[provision]; got.Module != "web" || got.State != want.State || !slices.Equal(got.Providers, want.Providers) || got.Optional != want.Optional {
			t.Errorf("edge for %s = %+v, want %+v from web", provision, got, want)
		}
	}
	if dependencies, _ := names(api.GraphIn{Module: "web"}); !slices.Equal(dependencies, []string{"pg", "redis", "valkey", "web"}) {
		t.Errorf("dependencies of web = %v, want [pg redis valkey web]", dependencies)
	}
	if dependents, _ := names(api.GraphIn{Module: "pg", Dependents: true}); !slices.Equal(dependents, []string{"pg", "web"}) {
		t.Errorf("dependents of pg = %v, want [pg web]", dependents)
	}
	expectAPIError(m, api.ModuleGraph, api.GraphIn{Module: "none"}, api.CodeNotFound, "none")
}

// When the registry runs as a module, the dependency graph must show that module as the provider of
// artifact-store.
func TestRegistryModuleProvidesArtifactStore(t *testing.T) {
	m := newMesh(t)
	m.AddNode("n1")
	m.AddNode("n2", "container-runtime")
	m.RecordBuilds(
		newManifest("registry", "1", func(m *schema.Manifest) {
			m.Provides = []schema.Provision{{Name: "artifact-store", Scope: "mesh", Port: 5000}}
		}),
		newManifest("builder", "1", func(m *schema.Manifest) { m.Requires = []schema.Requirement{{Name: "artifact-store"}} }),
	)
	m.Assign("registry", "n1")
	m.Assign("builder", "n2")
	edges := mustCall(m, api.ModuleGraph, api.GraphIn{Module: "builder"}).Edges
	if len(edges) != 1 || edges[0].Provision != "artifact-store" || edges[0].State != api.EdgeResolved || !slices.Equal(edges[0].Providers, []string{"registry"}) {
		t.Errorf("edges = %+v, want artifact-store provided by registry", edges)
	}
	plan := m.PlanNode("n2")
	if len(plan.Blocked) != 0 {
		t.Errorf("blocked on the builder's node = %+v, want none", plan.Blocked)
	}
}

func TestGraphIncludesFoundationRegistry(t *testing.T) {
	m := newMesh(t)
	m.RecordBuilds(newManifest("builder", "1", func(m *schema.Manifest) {
		m.Requires = []schema.Requirement{{Name: "artifact-store"}, {Name: "other"}}
	}))
	edges := mustCall(m, api.ModuleGraph, api.GraphIn{}).Edges
	if len(edges) != 2 || edges[0].State != api.EdgeResolved || !slices.Equal(edges[0].Providers, []string{"foundation"}) || edges[1].State != api.EdgeUnresolved {
		t.Errorf("edges = %+v, want one provided by foundation and one unresolved", edges)
	}
}

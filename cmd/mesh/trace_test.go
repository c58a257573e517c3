package main

import (
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/schema"
)

func TestTraceFollowsCommitToNode(t *testing.T) {
	m := newMesh(t)
	startFakeHost(m.Join("n1"), applySucceeds)
	m.Source("web", "1")
	m.Builder("n1", func(work reconciletest.Work) *schema.Result {
		r := builtResult("web", "1", nil)
		return &r
	})
	commit := hex40("web1")
	m.run("trace", commit).wantExit(exitDone).
		wantStdout("module    web\n", "commit    "+commit[:12], "answer    it has not been built yet\n", "next      mesh build --behind\n")
	m.run("build", repository, "modules/web").wantExit(exitDone)
	m.run("assign", "web", "--node", "n1").wantExit(exitDone)
	m.run("trace", commit[:6]).wantExit(exitDone).
		wantStdout("built", "n1    declared", "answer    it is built and not pushed to n1\n", "next      mesh deploy web --no-build\n")
	m.run("push", "n1", "-y").wantExit(exitDone)
	m.run("trace", commit).wantExit(exitDone).wantStdout("n1    running", "answer    it runs on n1\n")
	m.run("trace", "n1").wantExit(exitDone).wantStdout("module    web\n")
	m.run("trace", "absent").wantExit(exitFailed).wantStderr("mesh: trace: ", "absent", "hint: mesh status")
	if out := decodeOutput[api.TraceOut](m.run("trace", "web", "-o", "json")); out.Kind != "module" ||
		len(out.Chains) != 1 || out.Chains[0].Nodes[0].State != "running" {
		t.Errorf("trace = %+v, want one module chain with a running node", out)
	}
}

func TestGraphInEachFormat(t *testing.T) {
	m := newMesh(t)
	m.run("graph").wantExit(exitDone).wantStdout("no modules")
	m.Hold(
		builtResult("web", "1", func(m *schema.Manifest) {
			m.Requires = []schema.Requirement{{Name: "postgresql"}, {Name: "cache"}, {Name: "search", Optional: true}}
		}),
		builtResult("pg", "1", func(m *schema.Manifest) {
			m.Provides = []schema.Provision{{Name: "postgresql", Scope: "mesh", Port: 5432}}
			m.Requires = []schema.Requirement{{Name: "cache"}}
		}),
		builtResult("redis", "1", func(m *schema.Manifest) {
			m.Provides = []schema.Provision{{Name: "cache", Scope: "mesh", Port: 6379}}
			m.Requires = []schema.Requirement{{Name: "postgresql"}}
		}),
		builtResult("valkey", "1", func(m *schema.Manifest) { m.Provides = []schema.Provision{{Name: "cache", Scope: "mesh", Port: 6380}} }),
	)
	m.run("graph").wantExit(exitDone).wantStdout(
		"web (ok)\n", "  requires postgresql: pg\n", "  requires search: no provider (optional)\n",
		"  requires cache: one of redis, valkey; choose with mesh assign --bind cache=MODULE\n", "  provides cache\n")
	m.run("graph", "-o", "dot").wantExit(exitDone).
		wantStdout("digraph mesh {\n", `  "web" -> "pg" [label="postgresql", style=solid];`, `  "web" -> "?search"`, `style=dashed`)
	m.run("graph", "-o", "mermaid").wantExit(exitDone).
		wantStdout("flowchart LR\n", "  m-web -->|postgresql| m-pg\n", `  m-web -.->|search| p-search{{"no provider for search"}}`)
	if out := decodeOutput[api.GraphOut](m.run("graph", "valkey", "--dependents", "-o", "json")); len(out.Modules) != 4 {
		t.Errorf("dependents of valkey = %+v, want 4 modules", out.Modules)
	}
	m.run("graph", "-o", "table").wantExit(exitUsage).wantStderr("mesh: graph: unsupported output format table; use one of: text, dot, mermaid, json")
	m.run("status", "-o", "dot").wantExit(exitUsage).wantStderr("use one of: table, json")
	m.run("graph", "--dependents").wantExit(exitUsage)
	m.run("graph", "absent").wantExit(exitFailed).wantStderr("there is no module absent")
}

func TestTraceShowsProvenance(t *testing.T) {
	m := newMesh(t)
	m.Hold(builtResult("web", "1", nil))
	m.run("trace", "web").wantExit(exitDone).wantStdout("signed    NOT VERIFIED, missing: no build of this manifest recorded provenance\n")
	if out := decodeOutput[api.TraceOut](m.run("trace", "web", "-o", "json")); out.Chains[0].Check.State != api.ProvenanceMissing {
		t.Errorf("provenance = %+v, want missing", out.Chains[0].Check)
	}
	m.run("trace", "web", "--sbom").wantExit(exitFailed).wantStderr("no signed SBOM", "web: provenance missing")
}

package main

import (
	"fmt"
	"testing"
	"time"

	"github.com/mesh-control/mesh/catalogue"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/schema"
)

// BenchmarkPlanRef plans a branch that changes one of 1,000 modules, which a mesh.json assigns to ten nodes. The baseline is mesh plan
// with such a change pending, and a shallow git fetch of the branch into an empty repository.
func BenchmarkPlanRef(b *testing.B) {
	const modules, nodes = 1000, 10
	p := newPipelineOn(newMesh(b), nil)
	for i := range nodes {
		startFakeHost(p.Join(fmt.Sprint("n", i)), applySucceeds)
	}
	write := func(name, version string) {
		p.repo.Write(name+"/module.json", `{"name": "`+name+`", "artifacts": {"server": {"kind": "image", "dockerfile": "Dockerfile"}},
			"resources": [{"id": "run", "type": "container", "artifact": "server"}]}`)
		p.repo.Write(name+"/Dockerfile", "FROM scratch\nLABEL version="+name+version)
	}
	file := schema.Mesh{Schema: 1}
	for i := range modules {
		write(fmt.Sprint("m", i), "1")
		file.Assignments = append(file.Assignments, schema.MeshAssignment{Module: fmt.Sprint("m", i), Node: fmt.Sprint("n", i%nodes)})
	}
	text, err := file.Text()
	if err != nil {
		b.Fatal(err)
	}
	p.repo.Write("mesh.json", string(text))
	p.repo.Commit("Add the modules")
	url := p.repo.URL()
	p.startCatalogueWith(b.TempDir(), func(c *catalogue.Config) { c.Poll = time.Hour })
	reconciletest.Do(p.Mesh, api.RepositoryAdd, api.RepositoryAddIn{URL: url, Decides: true})
	p.waitForState(url, "ok")
	var built, pending []schema.Result
	for _, status := range reconciletest.Do(p.Mesh, api.ModuleList, api.None{}).Modules {
		fromRepository := func(m *schema.Manifest) {
			m.Source = schema.Source{Repository: url, Path: status.Path, Commit: status.Commit, Tree: status.Tree}
		}
		if status.Repository == url {
			built = append(built, builtResult(status.Module, "1", fromRepository))
			pending = []schema.Result{builtResult(status.Module, "2", fromRepository)}
		}
	}
	var assignments []api.Assignment
	for _, a := range file.Assignments {
		assignments = append(assignments, api.Assignment{Module: a.Module, Node: a.Node})
	}
	p.StoreAssignments(assignments)
	p.Hold(built...)
	p.AwaitWork(extension.ComposeKind)
	p.mustRun("apply --behind -y", "push --behind --whole -y")
	p.Hold(pending...)
	p.repo.Run("checkout", "-b", "pr")
	write(pending[0].Module, "2")
	p.repo.Commit("Change a module")
	p.repo.Run("checkout", "main")
	p.repo.Run("gc", "--quiet")
	if _, err := p.Pool.Exec(b.Context(), `ANALYZE`); err != nil {
		b.Fatal(err)
	}
	p.mustRun("plan")

	var planRef, plan, fetch time.Duration
	measure := func(total *time.Duration, run func()) {
		started := time.Now()
		run()
		*total += time.Since(started)
	}
	for b.Loop() {
		empty := testenv.Git(b)
		measure(&fetch, func() { empty.Run("fetch", "--quiet", "--depth=1", url, "pr") })
		measure(&plan, func() { p.mustRun("plan") })
		measure(&planRef, func() {
			p.mustRun("plan --ref pr").wantStdout("1 module to build, 0 differences in mesh.json, 1 module to release")
		})
	}
	for unit, total := range map[string]time.Duration{"ms/plan-ref": planRef, "ms/plan": plan, "ms/fetch": fetch} {
		b.ReportMetric(total.Seconds()*1000/float64(b.N), unit)
	}
	ratio := float64(planRef) / float64(plan+fetch)
	b.ReportMetric(ratio, "of-plan-and-fetch")
	if ratio > 2 {
		b.Errorf("%d plans of a ref took %s, want at most twice the %s of mesh plan and the %s of git fetch", b.N, planRef, plan, fetch)
	}
}

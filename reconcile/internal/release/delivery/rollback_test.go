package delivery_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/schema"
)

func (m *mesh) countNodesBehind() int {
	m.t.Helper()
	return len(mustCall(m, api.ModuleBehind, api.None{}).Nodes)
}

func TestRollbackRestoresManifestsAndSettings(t *testing.T) {
	m := newMesh(t)
	n := m.AddNode("n1")
	n.ConsumeDeclarations()
	m.RecordBuilds(configurableManifest("1"), newManifest("site", "1", withCurrentRecipe))
	one, two := buildResult(configurableManifest("1")).Digest, buildResult(configurableManifest("2")).Digest
	assign := func(colour string) {
		mustCall(m, api.AssignmentAdd, api.AssignIn{Module: "web", Node: "n1", Settings: map[string]string{"colour": colour}})
	}
	give := func(value string) {
		mustCall(m, api.SecretGive, api.SecretGiveIn{Module: "web", Name: "licence", Node: "n1", Value: []byte(value)})
	}
	assign("green")
	give("old")
	m.PlanAndPush("n1")
	first := n.NextDeclaration()
	n.ReportApplied(first)
	expectAPIError(m, api.DeliveryRollbackPlan, api.RollbackIn{Node: "n1"}, api.CodeNotFound, "no earlier applied configuration", "mesh node history n1")

	m.RecordBuilds(configurableManifest("2"))
	assign("blue")
	m.Assign("site", "n1")
	give("new")
	m.PlanAndPush("n1")
	second := n.WaitForDeclarationAfter(first)
	n.ReportApplied(second)

	plan := mustCall(m, api.DeliveryRollbackPlan, api.RollbackIn{Node: "n1"})
	if plan.To != 1 || plan.PushedBy != "anna" ||
		!slices.ContainsFunc(plan.Plan.Changes, func(c api.Change) bool { return c.Resource == "site/run" && c.Action == "remove" }) {
		t.Errorf("plan = %+v, want a rollback to generation 1 that removes site/run", plan)
	}
	if now := m.PlanNode("n1"); len(now.Changes) != 0 {
		t.Fatalf("planning a rollback changed the node: %+v", now)
	}
	pushed := mustCall(m, api.DeliveryRollback, api.RollbackIn{Node: "n1", To: 1, Hash: plan.Plan.Hash}).Nodes[0]
	third := n.WaitForDeclarationAfter(second)
	n.ReportApplied(third)
	if pushed.Generation != 3 || third.Generation != 3 || third.Modules["web"] != one || len(third.Modules) != 1 {
		t.Errorf("push = %+v, modules = %v; want generation 3 with only web version 1", pushed, third.Modules)
	}
	if colour := findResource(t, third, "web/run").Env["COLOUR"]; colour != "green" {
		t.Errorf("colour = %s, want green", colour)
	}
	if licence := string(n.UnsealFile(third, "web/secret.licence")); licence != "new" {
		t.Errorf("licence = %s, want new: secrets are not rolled back", licence)
	}

	// The rollback lasts until the source changes.
	if behind := m.countNodesBehind(); behind != 0 {
		t.Errorf("nodes behind after a rollback = %d, want 0", behind)
	}
	pin := api.Pin{At: one, Newest: two, RolledBack: two}
	if on := m.nodeModule("n1", "web"); on.Pin == nil || *on.Pin != pin {
		t.Errorf("pin %+v, want %+v", on.Pin, pin)
	}
	if output := formatWhyOutput(mustCall(m, api.ModuleWhy, api.WhyIn{Module: "web", Node: "n1"})); !strings.Contains(output, "rolled back from "+two[7:19]) {
		t.Errorf("why does not mention the rollback:\n%s", output)
	}
	m.RecordBuilds(configurableManifest("3"))
	if behind := m.countNodesBehind(); behind != 1 {
		t.Errorf("nodes behind after a new build = %d, want 1", behind)
	}
	if on := m.nodeModule("n1", "web"); on.Declared != buildResult(configurableManifest("3")).Digest || on.Pin != nil {
		t.Errorf("module after a new build = %+v, want version 3, unpinned", on)
	}
	history := mustCall(m, api.NodeHistory, api.NodeHistoryIn{Node: "n1"}).Generations
	if len(history) != 3 || history[0].RolledBackTo != 1 || history[1].RolledBackTo != 0 || history[0].State != "applied" {
		t.Errorf("history = %+v, want 3 generations, the newest an applied rollback to 1", history)
	}
}

func TestRollbackRequiresMatchingPlanHash(t *testing.T) {
	m := newMesh(t)
	n := m.AddNode("n1")
	n.ConsumeDeclarations()
	var last schema.Declaration
	for _, version := range []string{"1", "2"} {
		m.RecordBuilds(newManifest("web", version, withCurrentRecipe))
		m.Assign("web", "n1")
		m.PlanAndPush("n1")
		last = n.WaitForDeclarationAfter(last)
		n.ReportApplied(last)
	}
	plan := mustCall(m, api.DeliveryRollbackPlan, api.RollbackIn{Node: "n1"})
	m.RecordBuilds(newManifest("site", "1", withCurrentRecipe))
	mustCall(m, api.NodeLabel, api.NodeLabelIn{Node: "n1", Labels: map[string]string{"rack": "a"}}) // does not affect the plan
	m.Assign("site", "n1")
	expectAPIError(m, api.DeliveryRollback, api.RollbackIn{Node: "n1", To: 1, Hash: last.Hash}, api.CodeConflict,
		"changed after the plan was shown", "mesh rollback n1 --to 1")
	m.PlanNode("n1") // waits until n1's declaration includes the module "site"
	if on := m.nodeModule("n1", "site"); on.Pin != nil {
		t.Errorf("a refused rollback has changed the assignments: %+v", on)
	}
	// The rollback discards the assignment made above, so the earlier plan for generation 1 is still valid.
	if pushed := mustCall(m, api.DeliveryRollback, api.RollbackIn{Node: "n1", To: 1, Hash: plan.Plan.Hash}).Nodes[0]; pushed.State != "pushed" {
		t.Errorf("rollback = %+v, want state pushed", pushed)
	}
	expectAPIError(m, api.DeliveryRollbackPlan, api.RollbackIn{Node: "n1", To: 9}, api.CodeNotFound, "generation 9", "mesh node history n1")
	expectAPIError(m, api.DeliveryRollbackPlan, api.RollbackIn{Node: "n9"}, api.CodeNotFound, "n9")
}

func TestRollbackReportsMissingSecretOrManifest(t *testing.T) {
	m := newMesh(t)
	n := m.AddNode("n1")
	n.ConsumeDeclarations()
	m.RecordBuilds(configurableManifest("1"))
	m.Assign("web", "n1")
	mustCall(m, api.SecretGive, api.SecretGiveIn{Module: "web", Name: "licence", Node: "n1", Value: []byte("x")})
	m.PlanAndPush("n1")
	first := n.NextDeclaration()
	n.ReportApplied(first)
	m.RecordBuilds(newManifest("web", "2", withCurrentRecipe)) // version 2 does not declare the "licence" secret
	m.PlanAndPush("n1")
	n.ReportApplied(n.WaitForDeclarationAfter(first))
	exec := func(sql string, args ...any) {
		if _, err := m.Pool.Exec(t.Context(), sql, args...); err != nil {
			t.Fatal(err)
		}
	}
	exec(`DELETE FROM mesh.secrets WHERE name = 'licence'`)
	expectAPIError(m, api.DeliveryRollbackPlan, api.RollbackIn{Node: "n1"}, api.CodeBlocked,
		"cannot roll back web to generation 1", "licence", "mesh secret give web licence --node n1")
	exec(`DELETE FROM mesh.manifest_documents WHERE digest = $1`, buildResult(configurableManifest("1")).Digest)
	expectAPIError(m, api.DeliveryRollbackPlan, api.RollbackIn{Node: "n1"}, api.CodeNotFound, "of web",
		"deleted from the registry", "mesh build "+repository+" modules/web --ref "+hex40("web1"))
	if on := m.nodeModule("n1", "web"); on.Running != manifestDigest("web", "2") || on.State != "running" {
		t.Errorf("a refused rollback has changed the node: %+v", on)
	}
}

// A push can overtake a release that is in progress, which adds generations; the final state is the same.
func TestRapidPushesConvergeOnNewest(t *testing.T) {
	m := newMesh(t)
	n := m.AddNode("n1")
	var newest int64
	n.Listen(func(d schema.Declaration) {
		if d.Generation > newest {
			newest = d.Generation
			n.Report(func(r *schema.Report) { reconciletest.Applied(r, d) })
		}
	})
	var digests []string
	for version := range 5 {
		m.RecordBuilds(newManifest("web", fmt.Sprint(version), withCurrentRecipe))
		if version == 0 {
			m.Assign("web", "n1")
		}
		if id := m.PlanAndPush("n1").Release; id != 0 {
			waitUntil(t, "the push has ended", func() bool { return mustCall(m, api.ReleaseWatch, api.ReleaseWatchIn{ID: id}).Done() })
		}
		digests = append(digests, manifestDigest("web", fmt.Sprint(version)))
	}
	waitUntil(t, "generation 5 is applied", func() bool { return m.Node("n1").Applied == 5 })
	history := mustCall(m, api.NodeHistory, api.NodeHistoryIn{Node: "n1"}).Generations
	if len(history) != 5 || history[0].State != "applied" || history[0].SettledAt.IsZero() {
		t.Fatalf("history = %+v, want 5 generations, the newest applied", history)
	}
	for i, g := range history {
		at := 4 - i
		want := api.ModuleChange{Module: "web", To: digests[at]}
		if at > 0 {
			want.From = digests[at-1]
		}
		if g.Generation != int64(at+1) || g.PushedBy != "anna" || len(g.Changes) != 1 || g.Changes[0] != want || (g.State != "applied" && g.State != "superseded") {
			t.Errorf("generation %d: %+v, want %+v", at+1, g, want)
		}
	}
	if short := mustCall(m, api.NodeHistory, api.NodeHistoryIn{Node: "n1", Limit: 2}).Generations; len(short) != 2 || short[1].Changes[0].From != digests[2] {
		t.Errorf("history with limit 2 = %+v, want generations 5 and 4", short)
	}

	for version := 5; version < 10; version++ {
		m.RecordBuilds(newManifest("web", fmt.Sprint(version), withCurrentRecipe))
		m.PlanAndPush("n1")
	}
	waitUntil(t, "the newest version runs", func() bool { return m.nodeModule("n1", "web").Running == manifestDigest("web", "9") })
}

func TestNodeRollbackLeavesAModuleWithTheProviderOfItsData(t *testing.T) {
	for name, c := range map[string]struct {
		isStateless  bool
		firstBinding map[string]string
		addsProvider bool // the second provider is assigned after the first push
	}{
		"earlier binding":           {firstBinding: map[string]string{"postgresql": "postgres@n1"}},
		"provider added later":      {addsProvider: true},
		"stateless providers":       {isStateless: true, firstBinding: map[string]string{"postgresql": "postgres@n1"}},
		"stateless one added later": {isStateless: true, addsProvider: true},
	} {
		t.Run(name, func(t *testing.T) {
			m := newMesh(t)
			n := m.AddNode("n1")
			n.ConsumeDeclarations()
			for module, port := range map[string]int{"postgres": 5432, "other": 5433} {
				m.RecordBuilds(newManifest(module, "1", func(manifest *schema.Manifest) {
					grants := "/srv/" + module + "/grants"
					manifest.Provides = []schema.Provision{{Name: "postgresql", Scope: "mesh", Port: port, Grants: grants}}
					if !c.isStateless {
						manifest.Resources = append(manifest.Resources,
							schema.Resource{ID: "data", Type: schema.TypeDirectory, Path: "/srv/" + module + "/data"},
							schema.Resource{ID: "receipts", Type: schema.TypeDirectory, Path: schema.ReceiptsDirectory(grants)})
					}
				}))
			}
			receive := func(pushed api.NodePush) schema.Declaration {
				return n.WaitForDeclarationAfter(schema.Declaration{Generation: pushed.Generation - 1})
			}
			push := func(version string, bindings map[string]string) int64 {
				shop := newManifest("shop", version, func(manifest *schema.Manifest) {
					manifest.Requires = []schema.Requirement{{Name: "postgresql"}}
					manifest.Secrets = map[string]string{"postgresql": "/etc/shop/db.json"}
					manifest.Resources[0].Env = map[string]string{"VERSION": version, "PORT": "${provision.postgresql.port}"}
				})
				m.RecordBuilds(shop)
				mustCall(m, api.AssignmentAdd, api.AssignIn{Module: "shop", Node: "n1", Bindings: bindings})
				d := receive(m.PlanAndPush("n1"))
				n.ReportApplied(d)
				return d.Generation
			}
			m.Assign("postgres", "n1")
			if !c.addsProvider {
				m.Assign("other", "n1")
			}
			first := push("1", c.firstBinding)
			m.Assign("other", "n1")
			if !c.isStateless {
				mustCall(m, api.DatabaseUse, api.DatabaseUseIn{Module: "shop", Provider: "other@n1", Empty: true})
			}
			push("2", map[string]string{"postgresql": "other@n1"})

			plan := mustCall(m, api.DeliveryRollbackPlan, api.RollbackIn{Node: "n1", To: first})
			pushed := mustCall(m, api.DeliveryRollback, api.RollbackIn{Node: "n1", To: first, Hash: plan.Plan.Hash})
			env := findResource(t, receive(pushed.Nodes[0]), "shop/run").Env
			if env["VERSION"] != "1" || env["PORT"] != "5433" {
				t.Errorf("environment = %v, want version 1 with port 5433", env)
			}
		})
	}
}

package delivery_test

import (
	"strings"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

// manifestDigest returns the digest of a test manifest with the current recipe.
func manifestDigest(module, version string) string {
	return buildResult(newManifest(module, version, withCurrentRecipe)).Digest
}

// nodeModule returns the status of a module on a node.
func (m *mesh) nodeModule(node, module string) api.NodeModule {
	m.t.Helper()
	for _, on := range m.Node(node).Modules {
		if on.Module == module {
			return on
		}
	}
	m.t.Fatalf("%s has no %s", node, module)
	return api.NodeModule{}
}

func TestPinnedModuleIgnoresNewBuilds(t *testing.T) {
	m := newMesh(t)
	n := m.AddNode("n1")
	n.ConsumeDeclarations()
	m.RecordBuilds(newManifest("web", "1", withCurrentRecipe))
	m.RecordBuilds(newManifest("web", "2", withCurrentRecipe))
	one, two := manifestDigest("web", "1"), manifestDigest("web", "2")
	out := mustCall(m, api.AssignmentAdd, api.AssignIn{Module: "web", Node: "n1", At: one[:14]})
	if out.Assignment.At != one {
		t.Fatalf("pinned to %q, want %s", out.Assignment.At, one)
	}
	m.PlanAndPush("n1")
	declaration := n.NextDeclaration()
	n.ReportApplied(declaration)
	if declaration.Modules["web"] != one || !strings.Contains(findResource(t, declaration, "web/run").Image,
		newManifest("web", "1", withCurrentRecipe).Resources[0].Image) {
		t.Errorf("modules = %v, image = %s; want version 1", declaration.Modules, findResource(t, declaration, "web/run").Image)
	}

	m.RecordBuilds(newManifest("web", "3", withCurrentRecipe))
	if plan := mustCall(m, api.DeliveryPlan, api.PlanIn{Behind: true}); len(plan.Nodes) != 0 {
		t.Errorf("a pinned module makes its node behind: %+v", plan)
	}
	pin := api.Pin{At: one, Newest: manifestDigest("web", "3")}
	if on := m.nodeModule("n1", "web"); on.Pin == nil || *on.Pin != pin {
		t.Errorf("pin %+v, want %+v", on.Pin, pin)
	}
	if plan := m.PlanNode("n1"); plan.Pins["web"] != pin {
		t.Errorf("plan pins = %+v, want %+v for web", plan.Pins, pin)
	}
	if output := formatWhyOutput(mustCall(m, api.ModuleWhy, api.WhyIn{Module: "web", Node: "n1"})); !strings.Contains(output, "pinned to "+one[7:19]) ||
		!strings.Contains(output, "--latest") {
		t.Errorf("why does not mention the pin:\n%s", output)
	}
	// Reassigning a module without a manifest digest (the At field) keeps its existing pin.
	if out := mustCall(m, api.AssignmentAdd, api.AssignIn{Module: "web", Node: "n1"}); out.Assignment.At != one {
		t.Errorf("assigning again released the pin: %+v", out.Assignment)
	}
	mustCall(m, api.AssignmentAdd, api.AssignIn{Module: "web", Node: "n1", Latest: true})
	if plan := mustCall(m, api.DeliveryPlan, api.PlanIn{Behind: true}); len(plan.Nodes) != 1 {
		t.Errorf("plan after unpinning = %+v, want one node behind", plan)
	}
	if on := m.nodeModule("n1", "web"); on.Declared != manifestDigest("web", "3") || on.Pin != nil {
		t.Errorf("module after unpinning = %+v, want version 3 and no pin", on)
	}

	at := func(digest string) api.AssignIn { return api.AssignIn{Module: "web", Node: "n1", At: digest} }
	expectAPIError(m, api.AssignmentAdd, at(manifestDigest("web", "9")), api.CodeNotFound, "was never built", "mesh builds --module web")
	expectAPIError(m, api.AssignmentAdd, at("sha"), api.CodeInvalidInput, "four hex digits")
	if _, err := m.Pool.Exec(t.Context(), `DELETE FROM mesh.manifest_documents WHERE digest = $1`, two); err != nil {
		t.Fatal(err)
	}
	expectAPIError(m, api.AssignmentAdd, at(two), api.CodeNotFound, "deleted from the registry", "mesh build "+repository+" modules/web --ref "+hex40("web2"))
}

// A pinned module's provisions come from its pinned manifest.
func TestConsumerBindsToPinnedProvider(t *testing.T) {
	m := newMesh(t)
	m.AddNode("n1")
	m.AddNode("n2")
	db := func(version string, port int) schema.Manifest {
		return newManifest("db", version, func(m *schema.Manifest) {
			m.Provides = []schema.Provision{{Name: "database", Scope: "mesh", Port: port}}
		})
	}
	m.RecordBuilds(db("1", 5432), newManifest("web", "1", func(m *schema.Manifest) {
		m.Requires = []schema.Requirement{{Name: "database"}}
		m.Resources[0].Env = map[string]string{"PORT": "${provision.database.port}"}
	}))
	m.RecordBuilds(db("2", 5433))
	mustCall(m, api.AssignmentAdd, api.AssignIn{Module: "db", Node: "n1", At: buildResult(db("1", 5432)).Digest})
	m.Assign("web", "n2")
	m.PlanNode("n2")
	port := func() string {
		var port string
		err := m.Pool.QueryRow(t.Context(),
			`SELECT r->'env'->>'PORT' FROM mesh.node_state, jsonb_array_elements(document->'resources') r WHERE node = 'n2' AND r->>'id' = 'web/run'`).Scan(&port)
		if err != nil {
			t.Fatal(err)
		}
		return port
	}
	if got := port(); got != "5432" {
		t.Errorf("port with a pinned provider = %s, want 5432", got)
	}
	mustCall(m, api.AssignmentAdd, api.AssignIn{Module: "db", Node: "n1", Latest: true})
	m.PlanNode("n2")
	if got := port(); got != "5433" {
		t.Errorf("port with the newest provider = %s, want 5433", got)
	}
}

func formatWhyOutput(why api.WhyOut) string {
	var text strings.Builder
	for _, fact := range why.Facts {
		text.WriteString(fact.Fact + ": " + fact.Message + "\n")
	}
	return text.String()
}

package reconcile_test

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/registry/registrytest"
	"github.com/mesh-control/mesh/schema"
)

func TestMain(m *testing.M) { testenv.Run(m, registrytest.Leaks()) }

const repository = reconciletest.Repository

var (
	waitUntil         = reconciletest.Until
	hex40             = reconciletest.Hex40
	newManifest       = reconciletest.Manifest
	withCurrentRecipe = reconciletest.Current
	buildResult       = reconciletest.Result
)

// mesh is a test controller that uses a real database and broker.
type mesh struct {
	*reconciletest.Mesh
	t *testing.T
}

func newMesh(t *testing.T) *mesh {
	t.Helper()
	return &mesh{reconciletest.New(t), t}
}

func mustCall[In, Out any](m *mesh, c api.Call[In, Out], in In) Out {
	m.t.Helper()
	return reconciletest.Do(m.Mesh, c, in)
}

// expectAPIError checks that a call fails with the given error code, and that its message or remedy contains
// all the given words.
func expectAPIError[In, Out any](m *mesh, c api.Call[In, Out], in In, code string, words ...string) {
	m.t.Helper()
	_, err := c.Do(m.t.Context(), m, in)
	var refusal *api.Error
	if !errors.As(err, &refusal) {
		m.t.Fatalf("%s/%s returned %v, want an API error", c.Group, c.Method, err)
	}
	if refusal.Code != code {
		m.t.Errorf("code %s, want %s (%s)", refusal.Code, code, refusal.Message)
	}
	for _, word := range words {
		if !strings.Contains(refusal.Message+" "+refusal.Remedy, word) {
			m.t.Errorf("error does not contain %q: %s (%s)", word, refusal.Message, refusal.Remedy)
		}
	}
}

// fakeHost is a fake host that buffers the declarations it receives.
type fakeHost struct {
	*reconciletest.Machine
	m        *mesh
	received chan schema.Declaration
}

// addNode adds a node whose host reports the given capabilities.
func (m *mesh) addNode(name string, capabilities ...string) *fakeHost {
	m.t.Helper()
	return &fakeHost{Machine: m.Join(name, capabilities...), m: m, received: make(chan schema.Declaration, 64)}
}

func (n *fakeHost) consumeDeclarations() { n.Listen(func(d schema.Declaration) { n.received <- d }) }

// nextDeclaration waits for the node's next declaration.
func (n *fakeHost) nextDeclaration() schema.Declaration {
	n.m.t.Helper()
	select {
	case d := <-n.received:
		return d
	case <-time.After(testenv.Timeout):
		n.m.t.Fatalf("timed out waiting for a declaration for %s", n.Name)
	}
	return schema.Declaration{}
}

// waitForDeclarationAfter waits for a declaration with a higher generation than the given one, skipping
// resent duplicates.
func (n *fakeHost) waitForDeclarationAfter(previous schema.Declaration) schema.Declaration {
	n.m.t.Helper()
	for {
		if d := n.nextDeclaration(); d.Generation > previous.Generation {
			return d
		}
	}
}

// reportApplied reports a declaration as applied and waits until the report is stored.
func (n *fakeHost) reportApplied(d schema.Declaration) {
	n.m.t.Helper()
	n.Report(func(r *schema.Report) { reconciletest.Applied(r, d) })
	waitUntil(n.m.t, "the report is stored", func() bool { return n.m.Node(n.Name).Applied == d.Generation })
}

// unsealFile decrypts a sealed file resource of a declaration.
func (n *fakeHost) unsealFile(d schema.Declaration, id string) []byte {
	n.m.t.Helper()
	resource := findResource(n.m.t, d, id)
	if resource.Sealed == nil {
		n.m.t.Fatalf("%s is not sealed", id)
	}
	value, err := pki.Open(n.Sealing, *resource.Sealed)
	if err != nil {
		n.m.t.Fatalf("open %s: %v", id, err)
	}
	return value
}

func findResource(t *testing.T, d schema.Declaration, id string) schema.Resource {
	t.Helper()
	at := slices.IndexFunc(d.Resources, func(r schema.Resource) bool { return r.ID == id })
	if at < 0 {
		t.Fatalf("no resource %s in the declaration of %s", id, d.Node)
	}
	return d.Resources[at]
}

func hasResource(d schema.Declaration, id string) bool {
	return slices.ContainsFunc(d.Resources, func(r schema.Resource) bool { return r.ID == id })
}

// recordBuilds records a successful build of each manifest, making it current.
func (m *mesh) recordBuilds(manifests ...schema.Manifest) {
	m.t.Helper()
	var results []schema.Result
	for _, document := range manifests {
		results = append(results, buildResult(document))
	}
	m.Hold(results...)
}

func (m *mesh) planNode(node string) api.NodePlan {
	m.t.Helper()
	plans := mustCall(m, api.DeliveryPlan, api.PlanIn{Nodes: []string{node}}).Nodes
	if len(plans) != 1 {
		m.t.Fatalf("plans for %s = %v, want one", node, plans)
	}
	return plans[0]
}

// planAndPush plans a node and pushes that plan.
func (m *mesh) planAndPush(node string) api.NodePush {
	m.t.Helper()
	out := mustCall(m, api.DeliveryPush, api.PushIn{Plans: map[string]string{node: m.planNode(node).Hash}})
	return out.Nodes[0]
}

func (m *mesh) assign(module, node string) api.AssignOut {
	m.t.Helper()
	return mustCall(m, api.AssignmentAdd, api.AssignIn{Module: module, Node: node})
}

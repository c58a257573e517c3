// Package controllertest has the helpers that the tests of several controller packages share. It extends
// [reconciletest], which is public, with what only Mesh's own tests need.
package controllertest

import (
	"errors"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/schema"
)

// Fixture is a test controller that uses a real database and broker.
type Fixture struct{ *reconciletest.Mesh }

// New starts a controller, as [reconciletest.New] does.
func New(t *testing.T, options ...func(*reconcile.Config)) *Fixture {
	t.Helper()
	return &Fixture{reconciletest.New(t, options...)}
}

// ExpectAPIError checks that a call fails with the given error code, and that its message or remedy contains
// all the given words.
func ExpectAPIError[In, Out any](m *Fixture, c api.Call[In, Out], in In, code string, words ...string) {
	m.T.Helper()
	_, err := c.Do(m.T.Context(), m, in)
	var refusal *api.Error
	if !errors.As(err, &refusal) {
		m.T.Fatalf("%s/%s returned %v, want an API error", c.Group, c.Method, err)
	}
	if refusal.Code != code {
		m.T.Errorf("code %s, want %s (%s)", refusal.Code, code, refusal.Message)
	}
	for _, word := range words {
		if !strings.Contains(refusal.Message+" "+refusal.Remedy, word) {
			m.T.Errorf("error does not contain %q: %s (%s)", word, refusal.Message, refusal.Remedy)
		}
	}
}

// RecordBuilds records a successful build of each manifest, making it current.
func (m *Fixture) RecordBuilds(manifests ...schema.Manifest) {
	m.T.Helper()
	var results []schema.Result
	for _, document := range manifests {
		results = append(results, reconciletest.Result(document))
	}
	m.Hold(results...)
}

// PlanNode returns a node's plan.
func (m *Fixture) PlanNode(node string) api.NodePlan {
	m.T.Helper()
	plans := reconciletest.Do(m.Mesh, api.DeliveryPlan, api.PlanIn{Nodes: []string{node}}).Nodes
	if len(plans) != 1 {
		m.T.Fatalf("plans for %s = %v, want one", node, plans)
	}
	return plans[0]
}

// PlanAndPush plans a node and pushes that plan.
func (m *Fixture) PlanAndPush(node string) api.NodePush {
	m.T.Helper()
	out := reconciletest.Do(m.Mesh, api.DeliveryPush, api.PushIn{Plans: map[string]string{node: m.PlanNode(node).Hash}})
	return out.Nodes[0]
}

// Assign assigns a module to a node.
func (m *Fixture) Assign(module, node string) api.AssignOut {
	m.T.Helper()
	return reconciletest.Do(m.Mesh, api.AssignmentAdd, api.AssignIn{Module: module, Node: node})
}

// ModuleStatus returns a module's entry in the module list.
func (m *Fixture) ModuleStatus(name string) api.ModuleStatus {
	m.T.Helper()
	for _, module := range reconciletest.Do(m.Mesh, api.ModuleList, api.None{}).Modules {
		if module.Module == name {
			return module
		}
	}
	m.T.Fatalf("there is no module %s", name)
	return api.ModuleStatus{}
}

// ExpectNotInDatabase checks that value does not appear in the database in any encoding.
func (m *Fixture) ExpectNotInDatabase(value []byte) {
	m.T.Helper()
	if form := testenv.FindSecret(m.DumpDatabase(), string(value)); form != "" {
		m.T.Errorf("the database contains %.20q… (%s)", value, form)
	}
}

// DumpDatabase returns the output of pg_dump.
func (m *Fixture) DumpDatabase() string {
	m.T.Helper()
	out, err := exec.Command("pg_dump", "--inserts", "--no-owner", m.Config.Database).CombinedOutput()
	if err != nil {
		m.T.Fatalf("pg_dump: %v: %s", err, out)
	}
	return string(out)
}

// NewPruneCommand returns a prune command that expires after the given time.
func NewPruneCommand(node, key string, within time.Duration) extension.Command {
	return extension.Command{
		Node: node, Kind: command.Prune.Name, Payload: command.NodeIn{}, Key: key, By: "anna", NotAfter: time.Now().Add(within),
	}
}

// FailOn fails the test if err is not nil.
func FailOn(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

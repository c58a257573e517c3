package controllertest

import (
	"slices"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/schema"
)

// Host is a fake host that buffers the declarations it receives.
type Host struct {
	*reconciletest.Machine
	m        *Fixture
	Received chan schema.Declaration
}

// AddNode adds a node whose host reports the given capabilities.
func (m *Fixture) AddNode(name string, capabilities ...string) *Host {
	m.T.Helper()
	return &Host{Machine: m.Join(name, capabilities...), m: m, Received: make(chan schema.Declaration, 64)}
}

// ConsumeDeclarations starts to buffer the node's declarations in Received.
func (n *Host) ConsumeDeclarations() { n.Listen(func(d schema.Declaration) { n.Received <- d }) }

// NextDeclaration waits for the node's next declaration.
func (n *Host) NextDeclaration() schema.Declaration {
	n.m.T.Helper()
	select {
	case d := <-n.Received:
		return d
	case <-time.After(testenv.Timeout):
		n.m.T.Fatalf("timed out waiting for a declaration for %s", n.Name)
	}
	return schema.Declaration{}
}

// WaitForDeclarationAfter waits for a declaration with a higher generation than the given one, skipping
// resent duplicates.
func (n *Host) WaitForDeclarationAfter(previous schema.Declaration) schema.Declaration {
	n.m.T.Helper()
	for {
		if d := n.NextDeclaration(); d.Generation > previous.Generation {
			return d
		}
	}
}

// ReportApplied reports a declaration as applied and waits until the report is stored.
func (n *Host) ReportApplied(d schema.Declaration) {
	n.m.T.Helper()
	n.Report(func(r *schema.Report) { reconciletest.Applied(r, d) })
	reconciletest.Until(n.m.T, "the report is stored", func() bool { return n.m.Node(n.Name).Applied == d.Generation })
}

// UnsealFile decrypts a sealed file resource of a declaration.
func (n *Host) UnsealFile(d schema.Declaration, id string) []byte {
	n.m.T.Helper()
	resource := FindResource(n.m.T, d, id)
	if resource.Sealed == nil {
		n.m.T.Fatalf("%s is not sealed", id)
	}
	value, err := pki.Open(n.Sealing, *resource.Sealed)
	if err != nil {
		n.m.T.Fatalf("open %s: %v", id, err)
	}
	return value
}

// FindResource returns a declaration's resource, and fails the test if it is missing.
func FindResource(t testing.TB, d schema.Declaration, id string) schema.Resource {
	t.Helper()
	at := slices.IndexFunc(d.Resources, func(r schema.Resource) bool { return r.ID == id })
	if at < 0 {
		t.Fatalf("no resource %s in the declaration of %s", id, d.Node)
	}
	return d.Resources[at]
}

// HasResource reports whether a declaration has a resource.
func HasResource(d schema.Declaration, id string) bool {
	return slices.ContainsFunc(d.Resources, func(r schema.Resource) bool { return r.ID == id })
}

// PushWebToNewNode adds node n1, pushes module web to it and returns the declaration it received.
func (m *Fixture) PushWebToNewNode() (*Host, schema.Declaration) {
	m.T.Helper()
	n := m.AddNode("n1")
	n.ConsumeDeclarations()
	m.RecordBuilds(reconciletest.Manifest("web", "1", nil))
	m.Assign("web", "n1")
	m.PlanAndPush("n1")
	return n, n.NextDeclaration()
}

// IsOutdated reports whether the controller considers a node's host outdated.
func IsOutdated(node api.Node) bool {
	return slices.ContainsFunc(node.Reasons, func(r api.Reason) bool { return r.Code == api.ReasonHostOutdated })
}

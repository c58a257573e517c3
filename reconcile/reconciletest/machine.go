package reconciletest

import (
	"crypto/ed25519"
	"encoding/json"
	"maps"
	"time"

	"github.com/mesh-control/mesh/internal/bus"
	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

// Machine is a fake host with a node's keys and broker account.
type Machine struct {
	Name     string
	Keys     api.NodeAddIn
	Sealing  []byte // private sealing key
	Identity ed25519.PrivateKey
	Sequence int64 // sequence number of the last report
	Protocol int   // in every report; Mesh.Machine sets the current one

	m    *Mesh
	conn *bus.Conn
}

// Machine returns a fake host that has not joined the mesh. It gets no scans for data outside volumes; see [Machine.ReceiveScans].
func (m *Mesh) Machine(name string) *Machine {
	m.T.Helper()
	sealing, public, err := pki.NewSealingKey()
	if err != nil {
		m.T.Fatal(err)
	}
	testenv.SkipScans(m.T, m.Pool, name, true)
	identity := Key(m.T)
	return &Machine{m: m, Name: name, Sealing: sealing, Identity: identity, Protocol: schema.Protocol, Keys: api.NodeAddIn{
		Name: name, Address: "10.0.0." + name[1:], Identity: identity.Public().(ed25519.PublicKey), SealingKey: public,
	}}
}

// Join adds a node and sends one report with the given capabilities. The fake host sends no further reports
// by itself.
func (m *Mesh) Join(name string, capabilities ...string) *Machine {
	m.T.Helper()
	n := m.Machine(name)
	Do(m, api.NodeAdd, n.Keys)
	n.Connect()
	n.Report(func(r *schema.Report) { r.Capabilities = capabilities })
	n.AwaitKnown()
	return n
}

// Connect creates the node's broker account and connects with it.
func (n *Machine) Connect() { n.conn = n.m.Dial(n.Name, bus.NodeAccount) }

// AwaitKnown waits until the controller has stored a report from the node.
func (n *Machine) AwaitKnown() {
	n.m.T.Helper()
	Until(n.m.T, n.Name+" has reported", func() bool { return n.m.Node(n.Name).State != "never-heard" })
}

// Report creates an empty report with the next sequence number, calls fillFn to fill it in, and sends it to
// the controller.
func (n *Machine) Report(fillFn func(*schema.Report)) {
	n.Sequence++
	report := schema.Report{
		Schema: 1, Node: n.Name, Epoch: 1, Sequence: n.Sequence, Resources: []schema.ResourceStatus{}, Capabilities: []string{},
		Agent: schema.Agent{Version: "test", Schema: 1, Clock: time.Now().UTC(), Platform: "linux/amd64"},
	}
	fillFn(&report)
	n.Send(report)
}

// Send publishes a report with this node's routing key, even if the report names another node.
func (n *Machine) Send(report schema.Report) {
	n.m.Publish(n.conn, bus.Message{Exchange: bus.Answers, Key: bus.KeyReport(n.Name), Type: "report"}, report.WithProtocol(n.Protocol))
}

// Listen consumes the node's declarations, verifies their signatures and passes them to the handler.
func (n *Machine) Listen(handler func(schema.Declaration)) {
	public := n.m.Config.DeclarationKey.Public().(ed25519.PublicKey)
	n.m.consumeQueue(n.conn, bus.DeclareQueue(n.Name), func(d bus.Delivery) {
		declaration, err := schema.ParseDeclaration("declaration", d.Body)
		if err == nil {
			err = pki.VerifyDeclaration(public, *declaration)
		}
		if err != nil {
			n.m.T.Errorf("parse and verify declaration for node %s: %v", n.Name, err)
			return
		}
		handler(*declaration)
	})
}

// Applied marks declaration d as applied in report r.
func Applied(r *schema.Report, d schema.Declaration) {
	r.Seen, r.Applied, r.AppliedHash, r.Outcome = d.Generation, d.Generation, d.Hash, "applied"
}

// Failed records in report r that a resource has failed, as a host does. The outcome is "failed" or "rolled-back". It adds to the
// report's inventory, so call it after setting that.
func Failed(r *schema.Report, outcome, resource, message string, fault schema.Fault) {
	r.Outcome = outcome
	r.Cause = resource + ": " + message
	failures := schema.Failures{Resource: resource}
	if outcome == api.NodeRolledBack {
		failures.RolledBack = []string{resource}
	}
	faults := map[string]schema.Fault{}
	maps.Copy(faults, r.Faults())
	if fault != (schema.Fault{}) {
		faults[resource] = fault
	}
	if r.Inventory == nil {
		r.Inventory = map[string]json.RawMessage{}
	}
	r.Inventory[schema.InventoryFailures], _ = json.Marshal(failures) // these types always marshal
	r.Inventory[schema.InventoryFaults], _ = json.Marshal(faults)
}

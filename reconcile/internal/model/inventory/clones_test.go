package inventory_test

import (
	"encoding/json"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/test/controllertest"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/schema"
)

// hostSession simulates one machine that sends reports under a node's name. Each session numbers its reports
// independently.
type hostSession struct {
	m       *mesh
	node    string
	machine schema.Machine
	next    int64
}

// sendReport sends the controller a host report from this machine, with the next sequence number.
func (s *hostSession) sendReport(version string) {
	s.m.t.Helper()
	s.next++
	text, err := json.Marshal(s.machine)
	if err != nil {
		s.m.t.Fatal(err)
	}
	report := schema.Report{
		Schema: 1, Node: s.node, Epoch: 1, Sequence: s.next, Resources: []schema.ResourceStatus{}, Capabilities: []string{"containers"},
		Agent:     schema.Agent{Version: version, Schema: 1, Platform: "linux/amd64"},
		Inventory: map[string]json.RawMessage{schema.InventoryMachine: text},
	}
	s.m.Transact(func(tx pgx.Tx) error {
		return inventory.Report(s.m.t.Context(), s.m.Host.Context(), tx, report.WithProtocol(schema.Protocol))
	})
}

// clonedMessage returns the node's "Cloned" status message, or "" if it has none. That status means that
// several machines claim to be the same node.
func (m *mesh) clonedMessage(node string) string {
	m.t.Helper()
	n := m.Node(node)
	if (n.State == "cloned") != (len(n.Clones) > 1) {
		m.t.Errorf("node %s: state %s is inconsistent with %d clones", node, n.State, len(n.Clones))
	}
	at := slices.IndexFunc(n.Reasons, func(r api.Reason) bool { return r.Code == "Cloned" })
	if at < 0 {
		return ""
	}
	return n.Reasons[at].Message
}

func TestClonedNodeIsDetected(t *testing.T) {
	m := newMesh(t, controllertest.WithAddress)
	n2 := m.AddNode("n2", "containers")
	one := &hostSession{m, "n2", schema.Machine{Session: "a", Hostname: "web-1", ID: "4c4c", Address: "10.0.0.2"}, 100}
	other := &hostSession{m, "n2", schema.Machine{Session: "b", Hostname: "web-1-copy", ID: "5d5d", Address: "10.0.0.9"}, 100}
	one.sendReport("")
	for range 3 {
		if message := m.clonedMessage("n2"); message != "" {
			t.Fatalf("clone reported before the threshold: %s", message)
		}
		other.sendReport("")
		one.sendReport("")
	}
	message := m.clonedMessage("n2")
	for _, want := range []string{"web-1 at 10.0.0.2 (machine id 4c4c)", "web-1-copy at 10.0.0.9 (machine id 5d5d)", "mesh node invite n2 --rejoin"} {
		if !strings.Contains(message, want) {
			t.Errorf("message does not contain %q: %s", want, message)
		}
	}
	if findings := mustCall(m, api.SystemSelfCheck, api.None{}).Findings; !slices.ContainsFunc(findings, func(f api.Finding) bool {
		return f.Check == "node.cloned" && strings.Contains(f.Message, "web-1-copy") && strings.Contains(f.Fix, "mesh node invite n2 --rejoin")
	}) {
		t.Errorf("findings = %+v, want node.cloned", findings)
	}
	events := 0
	if err := m.Pool.QueryRow(t.Context(),
		`SELECT count(*) FROM mesh.outbox WHERE type = 'node.cloned' AND subject = 'node/n2'`).Scan(&events); err != nil || events != 1 {
		t.Errorf("node.cloned events = %d, %v; want 1", events, err)
	}

	// Once two machines report under the same node name, that node receives no declarations until it rejoins.
	m.RecordBuilds(newManifest("web", "1", nil))
	m.Assign("web", "n2")
	m.PlanAndPush("n2")
	n2.ConsumeDeclarations()
	m.AwaitWork("node.deliver")
	select {
	case d := <-n2.Received:
		t.Errorf("cloned node received generation %d", d.Generation)
	default:
	}
	mustCall(m, api.NodeJoin, m.NewJoinRequest(m.InviteNode(api.NodeInviteIn{Node: "n2", Rejoin: true})).NodeJoinIn)
	if message := m.clonedMessage("n2"); message != "" {
		t.Errorf("node is still cloned after rejoining: %s", message)
	}
}

func TestRestartedHostIsNotReportedAsClone(t *testing.T) {
	m := newMesh(t)
	m.AddNode("n2")
	host := &hostSession{m, "n2", schema.Machine{Session: "0", Hostname: "web-1", Address: "10.0.0.2"}, 100}
	expectNotCloned := func(step string) {
		t.Helper()
		if message := m.clonedMessage("n2"); message != "" {
			t.Errorf("%s: unexpected clone report: %s", step, message)
		}
	}
	for i, address := range []string{"10.0.0.2", "10.0.0.7", "10.0.0.2", "10.0.0.7", "10.0.0.2"} {
		before := *host
		host.machine.Session, host.machine.Address = string(rune('a'+i)), address
		host.sendReport("")
		before.next-- // reuse a sequence number, to simulate a report that is redelivered late
		before.sendReport("")
		host.sendReport("")
		expectNotCloned("restarted at " + address)
	}
	// A machine restored from a snapshot has a lower sequence number, but its reports must be accepted.
	host.machine.Session, host.next = "z", 3
	host.sendReport("restored")
	if version := mustCall(m, api.NodeShow, api.NodeRef{Node: "n2"}).Agent.Version; version != "restored" {
		t.Errorf("agent version = %q, want restored", version)
	}
	host.sendReport("again")
	if version := mustCall(m, api.NodeShow, api.NodeRef{Node: "n2"}).Agent.Version; version != "again" {
		t.Errorf("agent version = %q, want again", version)
	}
	expectNotCloned("restored")
}

func TestClonesThatDisconnectEachOtherAreDetected(t *testing.T) {
	m := newMesh(t, controllertest.WithAddress)
	m.AddNode("n2", "containers")
	sessions := 0
	connectFrom := func(addresses ...string) string {
		for _, address := range addresses {
			sessions++
			machine := schema.Machine{Session: strconv.Itoa(sessions), Hostname: "web", Address: address}
			(&hostSession{m, "n2", machine, 100}).sendReport("")
		}
		return m.clonedMessage("n2")
	}
	const one, other = "10.0.0.2", "10.0.0.9"
	if message := connectFrom(one, one, one, other, other, one); message != "" {
		t.Fatalf("a machine that reconnects, moves and returns is reported: %s", message)
	}
	if message := connectFrom(other, one); strings.Count(message, one) != 1 || strings.Count(message, other) != 1 {
		t.Fatalf("message = %q, want each machine once", message)
	}
	if _, err := m.Pool.Exec(t.Context(), `UPDATE mesh.speakers SET heard_at = heard_at - interval '1 hour' WHERE session = '1'`); err != nil {
		t.Fatal(err)
	}
	if connectFrom(other) == "" {
		t.Error("the clones are no longer reported after their first session has expired")
	}
}

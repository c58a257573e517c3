package reconciletest

import (
	"encoding/json"

	"github.com/mesh-control/mesh/internal/bus"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/command"
)

// Execute consumes the node's commands, and publishes the handler's response to each, signed as a host's is.
func (n *Machine) Execute(handler func(command.Order) command.Answer) {
	n.m.T.Helper()
	if err := bus.DeclareNode(n.m.T.Context(), n.m.AdminConn(), n.Name); err != nil {
		n.m.T.Fatal(err)
	}
	n.m.consumeQueue(n.conn, bus.CommandQueue(n.Name), func(d bus.Delivery) {
		var order command.Order
		if err := json.Unmarshal(d.Body, &order); err != nil {
			n.m.T.Errorf("decode a command for node %s: %v", n.Name, err)
			return
		}
		n.publishAttested(command.Topic, handler(order))
	})
}

// ReceiveScans makes the handler of [Machine.Execute] get the scans for data outside volumes too.
func (n *Machine) ReceiveScans() { testenv.SkipScans(n.m.T, n.m.Pool, n.Name, false) }

// ReportJob sends the status of a job's run, as a host does.
func (n *Machine) ReportJob(status command.JobStatus) { n.publishAttested(command.JobTopic, status) }

func (n *Machine) publishAttested(topic string, document any) {
	body, err := json.Marshal(document)
	if err != nil {
		n.m.T.Errorf("encode a response of node %s: %v", n.Name, err)
		return
	}
	n.m.Publish(n.conn, bus.Message{
		Exchange: bus.Answers, Key: bus.KeyReport(n.Name) + "." + topic,
		Headers: map[string]any{command.SignatureHeader: command.Attest(n.Identity, n.Name, body)},
	}, json.RawMessage(body))
}

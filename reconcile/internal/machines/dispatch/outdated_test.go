package dispatch_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/schema"
)

func TestOutdatedHostIsReportedAndGetsOnlySomeCommands(t *testing.T) {
	const remedy = "mesh build host && mesh assign host --node n1 --latest && mesh deploy host --no-build"
	m := newMesh(t)
	n := m.Machine("n1")
	mustCall(m, api.NodeAdd, n.Keys)
	wantOutdated := func(want bool) {
		t.Helper()
		waitUntil(t, "the node has the expected reasons", func() bool { return isOutdated(m.Node("n1")) == want })
		findings := mustCall(m, api.SystemSelfCheck, api.None{}).Findings
		alerts := func(f api.Finding) bool { // see events.updateChecks
			return f.Check == "node.outdated" && f.Fix == remedy && f.Severity == extension.SeverityWarning && f.Event == ""
		}
		if got := slices.ContainsFunc(findings, alerts); got != want {
			t.Errorf("findings = %+v, want node.outdated: %t", findings, want)
		}
	}
	run := func(kind command.Kind) (state, reason, message string) {
		t.Helper()
		id, err := m.EnqueueCommand(extension.Command{Node: "n1", Kind: kind.Name, Payload: kind.Payload, NotAfter: time.Now().Add(time.Hour)})
		failOn(t, err)
		waitUntil(t, kind.Name+" has ended", func() bool {
			row := m.Pool.QueryRow(t.Context(), `SELECT state, reason, message FROM mesh.commands WHERE id = $1 AND ended_at IS NOT NULL`, id)
			return row.Scan(&state, &reason, &message) == nil
		})
		return state, reason, message
	}
	wantOutdated(false) // it has not reported

	n.Connect()
	n.Execute(func(order command.Order) command.Answer {
		return command.Answer{ID: order.ID, State: command.StateSucceeded}
	})
	n.Protocol = 0
	n.Report(func(*schema.Report) {})
	wantOutdated(true)
	if got := mustCall(m, api.CapacityShow, api.CapacityIn{}).Nodes[0].Closed; got != "outdated host" {
		t.Errorf("closed to the scheduler = %q, want outdated host", got)
	}
	for _, kind := range []command.Kind{command.Upgrade, command.Logs} {
		if state, _, message := run(kind); state != command.StateSucceeded {
			t.Errorf("%s = %s: %s; want it to succeed", kind.Name, state, message)
		}
	}
	for _, kind := range []command.Kind{command.Restart, command.Prune} {
		if _, reason, message := run(kind); reason != api.ReasonHostOutdated || !strings.HasSuffix(message, remedy) {
			t.Errorf("%s = %s: %s; want HostOutdated with the remedy", kind.Name, reason, message)
		}
	}

	n.Protocol = schema.Protocol + 1 // as after a rollback of the controller
	n.Report(func(*schema.Report) {})
	wantOutdated(false)
	if state, _, message := run(command.Restart); state != command.StateSucceeded {
		t.Errorf("restart on a newer host = %s: %s; want it to succeed", state, message)
	}
}

package host

import (
	"encoding/json"
	"log/slog"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/protocol/vm"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/host/engine"
	"github.com/mesh-control/mesh/schema"
)

func TestSandboxKeepsItsNewestDeadlineAndItsFirstEnd(t *testing.T) {
	h := newHost(Config{}, NewLayout(t.TempDir()), slog.New(slog.DiscardHandler))
	in := command.StartJobIn{Run: "a", Job: schema.Resource{ID: "ci/runner", Timeout: 3600}}
	run := &jobRun{jobService: &h.jobService, in: in, runner: &jobRunner{jobService: &h.jobService, records: map[string]jobRecord{"a": {StartJobIn: in}}}}
	if got, want := engine.Name("", vm.SandboxResource(in.Job.ID, in.Run)), run.containerName(); got != want {
		t.Errorf("streams look for the container %s, want %s", got, want)
	}
	for i, c := range []struct {
		run      string
		in       time.Duration
		revision int
		accepted bool
	}{{"unknown", time.Hour, 1, false}, {"a", time.Hour, 2, true}, {"a", -time.Hour, 1, true}, {"a", -time.Hour, 3, true}, {"a", time.Hour, 4, false}} {
		payload, _ := json.Marshal(command.JobDeadlineIn{Run: c.run, Deadline: time.Now().Add(c.in), Revision: c.revision})
		if _, err := run.runner.handleDeadline(t.Context(), command.Order{Payload: payload}); (err == nil) != c.accepted {
			t.Errorf("command %d, %+v: error = %v", i, c, err)
		}
	}

	run.saveSandboxStatus(vm.SandboxStatus{})
	run.watchSandbox(t.Context(), engine.Container{Started: time.Now()}) // returns, because the deadline has passed
	run.endSandbox(command.JobStatus{State: api.JobTimedOut})
	run.endSandbox(command.JobStatus{State: api.JobSucceeded})
	var report schema.Report
	h.inventory.addSandboxesToReport(&report)
	if got, want := string(report.Inventory[vm.InventorySandboxes]), `{"a":{"ended":true,"message":"expired"}}`; got != want {
		t.Errorf("reported sandboxes = %s, want %s", got, want)
	}
}

func TestFailedSandboxReportsNoConsoleOutput(t *testing.T) {
	h := newHost(Config{}, NewLayout(t.TempDir()), slog.New(slog.DiscardHandler))
	run := &jobRun{jobService: &h.jobService, in: command.StartJobIn{Run: "a"}}
	run.endSandbox(command.JobStatus{State: api.JobFailed, Message: "exit code 1", Log: "password: secret\nmesh-vm: QEMU failed\ntoken: secret\n"})
	var report schema.Report
	h.inventory.addSandboxesToReport(&report)
	if got, want := string(report.Inventory[vm.InventorySandboxes]), `{"a":{"ended":true,"message":"exit code 1; mesh-vm: QEMU failed"}}`; got != want {
		t.Errorf("reported sandboxes = %s, want %s", got, want)
	}
}

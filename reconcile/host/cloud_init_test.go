package host

import (
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/protocol/vm"
	"github.com/mesh-control/mesh/schema"
)

func TestVMIsHealthyOnlyAfterCloudInit(t *testing.T) {
	closed, longAgo := errors.New("the port is closed"), time.Now().Add(-agentGrace)
	for _, c := range []struct {
		state        int
		check        error
		healthySince time.Time
		want         string
	}{
		{state: 0, want: "<nil>"},
		{state: 0, check: closed, want: "is closed"},
		{state: vm.ExitCloudInitRunning, healthySince: longAgo, want: "has not finished"},
		{state: vm.ExitCloudInitFailed, want: "cloud-init failed"},
		{state: vm.ExitCloudInitFailed, check: closed, want: "cloud-init failed"},
		{state: vm.ExitNoAgent, want: "agent is not running"},
		{state: vm.ExitNoAgent, healthySince: longAgo, want: "<nil>"},
	} {
		wait := cloudInitWait{healthySince: c.healthySince}
		if err := wait.probe(func() (int, error) { return c.state, nil }, func() error { return c.check }); !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("probe with %+v = %v", c, err)
		}
	}
}

func TestHostDoesNotAskAnOlderVMForCloudInit(t *testing.T) {
	current := vm.Container("legacy", schema.Resource{Files: []schema.ContainerFile{{Target: vm.UserData}}}, schema.DiskImage{})
	older := current
	older.Command = []string{`{"hostname":"legacy","cpus":1}`}
	if current, older := reportsCloudInit(current), reportsCloudInit(older); !current || older {
		t.Errorf("reportsCloudInit = %v for a current VM and %v for an older one, want true and false", current, older)
	}
}

func TestHostReportsVMUntilItsAgentStarts(t *testing.T) {
	machine := vm.Container("m", schema.Resource{ID: "m/vm", Files: []schema.ContainerFile{{Target: vm.UserData}}}, schema.DiskImage{})
	h := newHost(Config{}, Layout{State: t.TempDir()}, slog.New(slog.DiscardHandler))
	h.node.declaration = &schema.Declaration{Resources: []schema.Resource{machine}}
	h.node.recordCloudInitWait("removed/vm", cloudInitWait{})
	for _, want := range []string{`["m/vm"]`, `["m/vm"]`, ""} {
		h.node.recordCloudInitWait(machine.ID, cloudInitWait{succeeded: want == ""})
		var report schema.Report
		h.inventory.reportMissingAgents(&report)
		if got := string(report.Inventory[vm.InventoryNoAgent]); got != want {
			t.Errorf("VMs without an agent = %s, want %s", got, want)
		}
	}
}

func TestFailureOfCloudInitOmitsTheConsole(t *testing.T) {
	failure := faultError{errCloudInitFailed, schema.Fault{}}
	for _, tail := range []string{"host keys\n" + vm.CloudInitFailedHeading + "no such file\n", "no such file"} {
		if got, want := outputOf(withLogTail(failure, tail)), "no such file"; got != want {
			t.Errorf("output with the log %q = %q, want %q", tail, got, want)
		}
	}
}

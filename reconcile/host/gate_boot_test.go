package host

import (
	"os"
	"runtime"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/host/internal/timing"
	"github.com/mesh-control/mesh/schema"
)

// The status of a waiting module tells the operator to create the gate's file with touch, which creates no directory.
func TestOperatorCanCreateTheGateFileAfterABoot(t *testing.T) {
	testenv.RequirePrivileges(t)
	emptyRunDirectory(t)
	env := &environment{cfg: Config{Broker: &schema.Credential{URL: "amqps://broker.test"}}, waits: &timing.Waits{}}
	gate := &dataGate{environment: env, node: &nodeState{state: state{HasGate: true}, declaration: &schema.Declaration{}}}

	gate.closeGateAfterBoot()

	if gate.currentQuestion() == "" {
		t.Fatal("the gate is open, want it closed")
	}
	if err := os.WriteFile(env.layout.gateFile(), nil, 0o600); err != nil {
		t.Error(err)
	}
}

// emptyRunDirectory gives the test's goroutine an empty /run, as after a boot.
func emptyRunDirectory(t *testing.T) {
	t.Helper()
	runtime.LockOSThread() // the thread ends with the test, and its namespace with it
	if err := unix.Unshare(unix.CLONE_NEWNS); err != nil {
		t.Fatal(err)
	}
	if err := unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""); err != nil {
		t.Fatal(err)
	}
	if err := unix.Mount("tmpfs", "/run", "tmpfs", 0, ""); err != nil {
		t.Fatal(err)
	}
}

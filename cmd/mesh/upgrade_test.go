package main

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/build/goflags"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/host"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/schema"
)

// upgradeFixture is a mesh whose node n2 runs a real host from a replaceable binary. Its service app/daemon
// ignores SIGTERM and prints nothing until the test calls releaseDaemon.
type upgradeFixture struct {
	*joinableMesh
	machine *hostMachine
}

// daemonScript is a format for the script of app/daemon. Its argument is the file that releases the daemon.
const daemonScript = `released() { [ -e '%s' ] && echo released; }
released && exec sleep 3600
trap "" TERM
until released; do sleep 0.2; done`

func (s upgradeFixture) releaseFile() string { return s.program + ".release" }

// releaseDaemon makes app/daemon print a line and exit. Later runs of it stop on SIGTERM.
func (s upgradeFixture) releaseDaemon() {
	s.t.Helper()
	if err := os.WriteFile(s.releaseFile(), nil, 0o600); err != nil {
		s.t.Error(err)
	}
}

func newUpgradeFixture(t *testing.T) upgradeFixture {
	t.Helper()
	s := upgradeFixture{joinableMesh: newJoinableMesh(t, "127.0.0.1")}
	program := filepath.Join(t.TempDir(), "mesh-host")
	if err := os.Link(s.program, program); err != nil {
		t.Fatal(err)
	}
	s.program, s.machine = program, s.newHostMachine()
	t.Cleanup(func() { s.machine.run("stop", "--services").wantExit(0) })
	t.Cleanup(s.releaseDaemon)
	s.machine.run(s.newJoinArgs("n2")...).wantExit(0)
	s.Hold(builtResult("app", "1", func(m *schema.Manifest) {
		m.Resources = []schema.Resource{{
			ID: "daemon", Type: schema.TypeService, Exec: "/bin/sh", Args: []string{"-c", fmt.Sprintf(daemonScript, s.releaseFile())}, StopTimeout: 60,
		}}
	}))
	s.run("assign", "app", "--node", "n2").wantExit(exitDone)
	s.run("push", "--behind", "-y").wantExit(exitDone).wantStdout(": succeeded")
	return s
}

// enqueueCommand queues a command for n2's host, as a controller extension would, and returns its id.
func (s upgradeFixture) enqueueCommand(kind command.Kind, payload any) (id string) {
	s.t.Helper()
	s.Transact(func(tx pgx.Tx) (err error) {
		id, err = s.Host.Context().Commands.Enqueue(s.t.Context(), tx, extension.Command{
			Node: "n2", Kind: kind.Name, Payload: payload, NotAfter: time.Now().Add(time.Hour),
		})
		return err
	})
	return id
}

// waitForState waits until the host command with the given ID reaches the given state.
func (s upgradeFixture) waitForState(id, state string) (a command.Answer) {
	s.t.Helper()
	reconciletest.Until(s.t, "command "+id+" is "+state, func() bool {
		var result []byte
		err := s.Pool.QueryRow(s.t.Context(), `SELECT state, reason, message, result FROM mesh.commands WHERE id = $1`, id).
			Scan(&a.State, &a.Reason, &a.Message, &result)
		a.Result = result
		return err == nil && a.State == state
	})
	return a
}

// recordedPID returns the PID in one of the host's state files.
func (s upgradeFixture) recordedPID(record string) int {
	s.t.Helper()
	var r struct{ Pid int }
	if err := json.Unmarshal([]byte(s.machine.readFile(record)), &r); err != nil || r.Pid == 0 {
		s.t.Fatalf("%s has no pid: %v", record, err)
	}
	return r.Pid
}

const daemonRecord = "state/services/app.daemon.json"

func TestLongKilledHostRetriesOnlySafeCommands(t *testing.T) {
	s := newUpgradeFixture(t)
	retryable := s.enqueueCommand(command.Logs, command.LogsIn{Resources: []string{"app/daemon"}, Wait: 50}) // blocks, because the log is empty
	notRetryable := s.enqueueCommand(command.Restart, command.RestartIn{Resources: []string{"app/daemon"}})
	s.waitForState(retryable, command.StateAccepted)
	s.waitForState(notRetryable, command.StateAccepted)
	if err := syscall.Kill(s.recordedPID("state/host.pid"), syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	reconciletest.Until(t, "the host has exited", func() bool { return host.Running(host.NewLayout(s.machine.root)) == 0 })
	s.releaseDaemon()
	s.machine.run("run", "--detach").wantExit(0)
	if a := s.waitForState(notRetryable, command.StateFailed); a.Reason != command.Interrupted {
		t.Errorf("restart result = %+v, want reason Interrupted", a)
	}
	s.waitForState(retryable, command.StateSucceeded)
}

func TestLongHostUpgradeKeepsServicesRunning(t *testing.T) {
	s := newUpgradeFixture(t)
	first, service := s.recordedPID("state/host.pid"), s.recordedPID(daemonRecord)
	install := func(program string) {
		t.Helper()
		if err := os.Rename(program, s.program); err != nil { // replace the binary by rename, as a package manager does
			t.Fatal(err)
		}
	}
	next := filepath.Join(filepath.Dir(s.program), "next")
	if err := os.WriteFile(next, []byte("#!/bin/sh\necho of another machine; exit 3\n"), 0o755); err != nil { //nolint:gosec // must be executable
		t.Fatal(err)
	}
	install(next)
	if a := s.waitForState(s.enqueueCommand(command.Upgrade, command.NodeIn{}), command.StateFailed); !strings.Contains(a.Message, "of another machine") {
		t.Errorf("upgrade result = %+v, want the broken binary's output", a)
	}
	if now := s.recordedPID("state/host.pid"); now != first {
		t.Fatalf("host %d exited although the new binary is broken", first)
	}

	build := exec.Command("go", "build", goflags.TrimPath, goflags.NoDWARF, "-buildvcs=false", "-ldflags=-s -w -X main.version=next", "-o", next, "../mesh-host")
	build.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	install(next)
	a := s.waitForState(s.enqueueCommand(command.Upgrade, command.NodeIn{}), command.StateSucceeded)
	var out command.UpgradeOut
	if err := json.Unmarshal(a.Result, &out); err != nil || out != (command.UpgradeOut{Before: "dev", After: "next"}) {
		t.Errorf("upgrade result = %s, %v, want dev to next", a.Result, err)
	}
	if now := host.Running(host.NewLayout(s.machine.root)); now == 0 || now == first {
		t.Errorf("host PID before = %d, after = %d, want a new process", first, now)
	}
	if now := s.recordedPID(daemonRecord); now != service || syscall.Kill(service, 0) != nil {
		t.Errorf("service PID before = %d, after = %d, want the same running process", service, now)
	}
}

package host_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/host"
	"github.com/mesh-control/mesh/reconcile/host/services"
	"github.com/mesh-control/mesh/schema"
)

func TestServiceRollsBackWithItsArchive(t *testing.T) {
	t.Parallel()
	n := newNodeOn(t, "")
	program := appBinary(t)
	port := testenv.FreePort(t)
	url := fmt.Sprintf("http://127.0.0.1:%d/", port)
	declare := func(files map[string]string) []schema.Resource {
		source, digest := n.pushArchive(files)
		return []schema.Resource{
			{ID: "m/tree", Type: schema.TypeArchive, Path: "/srv/tree", Source: source, Digest: digest},
			{
				ID: "m/s", Type: schema.TypeService, Exec: "/srv/tree/app", After: []string{"m/tree"},
				Args:   []string{"serve", fmt.Sprintf("127.0.0.1:%d", port), "/srv/tree/version"},
				Health: &schema.Health{HTTP: url},
			},
		}
	}
	n.mustApply(declare(map[string]string{"app*": program, "version": "1"})...)
	outcome, cause := n.apply(declare(map[string]string{"app*": "#!/bin/sh\necho broken; exit 9\n", "version": "2"})...)
	if outcome != host.OutcomeRolledBack || !strings.HasPrefix(cause, "m/s: ") || !strings.Contains(cause, "broken") {
		t.Fatalf("outcome = %s (%s), want rolled-back with the output of m/s", outcome, cause)
	}
	eventually(t, "the service serves version 1", func() bool { return httpGet(t, url) == "1" })
	if steps, err := n.host.Plan(context.Background()); err != nil || len(steps) != 0 {
		t.Errorf("Plan = %v, %v; want no steps", steps, err)
	}
	assertContains(t, "output", n.host.Observe(t.Context()).Faults()["m/s"].Output, "broken")
	if message := n.resourceStatus("m/s").Message; strings.Contains(message, "broken") {
		t.Errorf("message = %q, want none of the service's output", message)
	}
}

func TestServiceIsRestartedAndOutlivesTheHost(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	one, _ := n.twoModuleVersions("")
	n.mustApply(one...)
	pid := func() int {
		var p int
		_, err := fmt.Sscan(findProcessID(t, n.root+"/srv/tree/app"), &p)
		check(t, err)
		return p
	}
	first := pid()
	check(t, syscall.Kill(first, syscall.SIGKILL))
	eventually(t, "the service responds again", func() bool { return httpGet(t, n.service) == "1" })
	second := pid()
	if second == first {
		t.Fatal("the service's pid is unchanged after SIGKILL")
	}
	if r := n.resourceStatus("m/daemon"); r.Restarts != 1 || r.LastExit == nil || *r.LastExit != 128+int(syscall.SIGKILL) {
		t.Errorf("status = %+v, want one restart after SIGKILL", r)
	}
	n.restartHost()
	n.converge()
	if pid() != second {
		t.Error("restarting the host restarted the service")
	}
	// The restarted host did not start this process, but must still restart the service when it dies.
	check(t, syscall.Kill(second, syscall.SIGKILL))
	eventually(t, "the service responds again", func() bool { return httpGet(t, n.service) == "1" })
	if pid() == second {
		t.Error("the service's pid is unchanged after SIGKILL")
	}
}

func TestHostRestartsServiceThatDiedDuringDowntime(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	one, _ := n.twoModuleVersions("")
	n.mustApply(one...)
	n.closeHost()
	var pid int
	_, err := fmt.Sscan(findProcessID(t, n.root+"/srv/tree/app"), &pid)
	check(t, err)
	process, err := services.Identify(pid)
	check(t, err)
	check(t, syscall.Kill(pid, syscall.SIGKILL))
	eventually(t, "the service has exited", func() bool { return !process.Alive() && strings.Contains(httpGet(t, n.service), "refused") })
	n.openHost()
	n.converge()
	if got := httpGet(t, n.service); got != "1" {
		t.Errorf("service response = %q, want 1", got)
	}
}

func TestFinishedServiceIsNotRerunAfterHostRestart(t *testing.T) {
	t.Parallel()
	n := newNodeOn(t, "")
	runs := filepath.Join(t.TempDir(), "runs")
	n.mustApply(schema.Resource{
		ID: "m/once", Type: schema.TypeService, Exec: "/bin/sh", Args: []string{"-c", "echo run >>" + runs}, Restart: "on-failure",
	})
	n.restartHost()
	n.converge()
	if text, err := os.ReadFile(runs); err != nil || string(text) != "run\n" {
		t.Errorf("run log = %q, %v; want one run", text, err)
	}
}

// A reconcile pass plans to restart a service that is down, but the supervisor restarts the service first.
// The pass must then leave it running, because a second restart is unnecessary and may be slow.
func TestPassDoesNotRestartRecoveredService(t *testing.T) {
	t.Parallel()
	n := newNodeOn(t, "")
	starts := filepath.Join(t.TempDir(), "starts")
	declared := func(version string) []schema.Resource {
		return []schema.Resource{
			{ID: "m/first", Type: schema.TypeService, Exec: "/bin/sleep", Args: []string{"3600", version}, StopTimeout: 1},
			{
				ID: "m/second", Type: schema.TypeService, Exec: "/bin/sh", Args: []string{"-c", "echo $$ >>" + starts + "; exec sleep 3600"},
				After: []string{"m/first"}, StopTimeout: 1,
			},
		}
	}
	n.mustApply(declared("0")...)
	text, err := os.ReadFile(starts)
	check(t, err)
	pid, err := strconv.Atoi(strings.TrimSpace(string(text)))
	check(t, err)
	check(t, syscall.Kill(pid, syscall.SIGKILL))
	eventually(t, "the host notices the exit", func() bool {
		r := n.resourceStatus("m/second")
		return r.Phase != host.PhaseRunning || r.Restarts > 0 // the service is down only briefly, so a poll can miss that
	})
	n.mustApply(declared("0.0")...)
	if text, err = os.ReadFile(starts); err != nil || strings.Count(string(text), "\n") != 2 {
		t.Errorf("started pids = %q, %v; want two", text, err)
	}
}

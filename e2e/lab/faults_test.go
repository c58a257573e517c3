package lab

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/lab"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

// httpGet runs curl on the client machine against a port of server. It returns the body, or "" on failure.
func (f fleet) httpGet(server, client *lab.Machine, port int) string {
	f.Helper()
	out, _ := f.tryRun(client, "curl", "-fsS", "--max-time", "3", fmt.Sprintf("http://%s:%d/", server.Name, port))
	return out
}

// mustGet is like httpGet for a server that must respond. Its timeout allows for slow machines.
func (f fleet) mustGet(server, client *lab.Machine, port int) string {
	f.Helper()
	return f.mustRun(client, "curl", "-fsS", "--max-time", "60", fmt.Sprintf("http://%s:%d/", server.Name, port))
}

// containerIDs returns the IDs of a module's containers, including stopped ones.
func (f fleet) containerIDs(m *lab.Machine, module string) []string {
	f.Helper()
	return strings.Fields(f.mustRun(m, "docker", "ps", "-aq", "--no-trunc", "--filter", "label=mesh.module="+module))
}

// backgroundCommand is a running mesh CLI command.
type backgroundCommand struct {
	out  bytes.Buffer
	done chan error
}

// startMeshCommand starts the mesh CLI in the background. The caller must wait for it.
func (f fleet) startMeshCommand(args ...string) *backgroundCommand {
	f.Helper()
	b := &backgroundCommand{done: make(chan error, 1)}
	cmd := f.operator.Command(f.Context(), "mesh", args...)
	cmd.Stdout, cmd.Stderr = &b.out, &b.out
	f.must(cmd.Start())
	go func() { b.done <- cmd.Wait() }()
	return b
}

func (f fleet) awaitCommand(description string, b *backgroundCommand) {
	f.Helper()
	select {
	case err := <-b.done:
		if err != nil {
			f.Fatalf("%s: %v\n%s", description, err, &b.out)
		}
	case <-time.After(waitTimeout):
		f.Fatalf("timed out waiting for %s", description)
	}
}

// reconnectOnCleanup reconnects a machine after the test, even if the test fails.
func (f fleet) reconnectOnCleanup(m *lab.Machine) {
	f.Cleanup(func() {
		f.must(m.Heal(context.Background()))
		f.waitAllApplied()
	})
}

func TestCommandResumesWithFrozenMachine(t *testing.T) {
	f := sharedFleet(t)
	cmd := f.m3.Command(t.Context(), "sh", "-c", "echo started; exec cat")
	var out testenv.Buffer
	cmd.Stdout = &out
	input, err := cmd.StdinPipe()
	f.must(err)
	f.must(cmd.Start())
	f.waitFor("the command starts", func() bool { return out.String() != "" })
	f.must(f.m3.Signal(t.Context(), "STOP", ""))
	t.Cleanup(func() { f.must(f.m3.Signal(context.Background(), "CONT", "")) })
	f.waitFor("nsenter stops with its child", func() bool {
		status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", cmd.Process.Pid))
		return bytes.Contains(status, []byte("(stopped)"))
	})
	f.must(f.m3.Signal(t.Context(), "CONT", ""))
	f.must(input.Close())
	exited := make(chan error, 1)
	go func() { exited <- cmd.Wait() }()
	select {
	case err := <-exited:
		f.must(err)
	case <-time.After(waitTimeout):
		f.must(cmd.Cancel())
		t.Error("the command did not resume")
	}
}

// The control plane is partitioned from the other nodes for ten minutes. Modules keep running, a build in
// progress is recorded once, and a push arrives after the partition heals.
func TestControlPlanePartition(t *testing.T) {
	f := sharedFleet(t)
	f.commitNewBeatMessage()
	f.moveBuilderToM2()
	f.deployModule(f.m3, "page", "text=before")
	f.waitAllApplied()
	running := f.containerIDs(f.m3, "page")
	build := f.startMeshCommand("build", "beat")
	f.waitFor("m2 starts the build", func() bool { return f.ranLatestBuild(f.m2, "beat") })
	builds := f.listBuilds("beat")

	f.must(f.m1.Cut(t.Context()))
	f.reconnectOnCleanup(f.m1)
	f.advanceClocks(10 * time.Minute)
	f.waitFor("m2 and m3 are silent", func() bool {
		return f.getNode("m2").State == api.NodeSilent && f.getNode("m3").State == api.NodeSilent && f.getNode("m1").State == api.NodeApplied
	})
	output, _ := f.tryRun(f.m1, "mesh", "doctor")
	for _, name := range []string{"m2", "m3"} {
		if !strings.Contains(output, "node "+name+" does not report") {
			t.Errorf("mesh doctor does not report %s as silent:\n%s", name, output)
		}
	}
	f.runMesh("assign", "page", "--node", "m3", "--set", "text=after")
	out, err := f.tryRun(f.m1, "mesh", "push", "m3", "-y", "--timeout", "10s")
	if err == nil || !strings.Contains(out, "silent") {
		t.Errorf("push to an unreachable node: err = %v, want a failure that reports it as silent\n%s", err, out)
	}
	if got := f.mustGet(f.m3, f.m2, 8095); got != "before" {
		t.Errorf("page during the partition = %q, want before", got)
	}

	f.must(f.m1.Heal(t.Context()))
	f.waitAllApplied()
	f.awaitCommand("the interrupted build", build)
	if after := f.listBuilds("beat"); len(after) != len(builds) || after[0].ID != builds[0].ID || after[0].State != "built" {
		t.Errorf("latest build = %+v, want the same build completed; got %d builds, want %d", after[0], len(after), len(builds))
	}
	if got := f.mustGet(f.m3, f.m2, 8095); got != "after" {
		t.Errorf("page after the partition = %q, want after", got)
	}
	if after := f.containerIDs(f.m3, "page"); fmt.Sprint(after) != fmt.Sprint(running) {
		t.Errorf("containers changed from %v to %v", running, after)
	}
}

// The node is disconnected after it starts to apply a push and before it reports the result.
func TestNodePartitionDuringPush(t *testing.T) {
	f := sharedFleet(t)
	round := fmt.Sprint(time.Now().Unix())
	f.runMesh("assign", "slow", "--node", "m3", "--set", "round="+round)
	defer f.unassignEverywhere("slow") // if a later test recreated the container, it would never become healthy
	push := f.startMeshCommand("push", "m3", "-y")
	applying := func() bool {
		var report schema.Report
		f.must(json.Unmarshal([]byte(f.mustRun(f.m3, "mesh-host", "status", "--json")), &report))
		return report.Applied < report.Seen
	}
	f.waitFor("the new container is running but not yet healthy", func() bool {
		return strings.Contains(f.mustRun(f.m3, "docker", "ps", "--no-trunc", "--format", "{{.Command}}"), "echo "+round) && applying()
	})
	f.must(f.m3.Cut(t.Context()))
	f.reconnectOnCleanup(f.m3)
	f.mustRun(f.m3, "sh", "-c", "docker exec $(docker ps -q --filter label=mesh.module=slow) touch /ready")
	f.waitFor("the host finishes applying while disconnected", func() bool { return !applying() })
	if got := f.mustGet(f.m3, f.m3, 8096); got != round {
		t.Errorf("page while disconnected = %q, want %q", got, round)
	}
	containers := f.containerIDs(f.m3, "slow")
	if n := f.getNode("m3"); n.State != api.NodePushed || n.Applied == n.Pushed {
		t.Errorf("state = %s, applied = %d, pushed = %d; want the push still pending", n.State, n.Applied, n.Pushed)
	}

	f.must(f.m3.Heal(t.Context()))
	f.awaitCommand("the push", push)
	f.waitAllApplied()
	if after := f.containerIDs(f.m3, "slow"); len(after) != 1 || fmt.Sprint(after) != fmt.Sprint(containers) {
		t.Errorf("containers changed from %v to %v, want the same single container", containers, after)
	}
}

func TestPushCompletesAfterBrokerFreeze(t *testing.T) {
	f := sharedFleet(t)
	f.deployModule(f.m3, "page", "text=before")
	f.waitAllApplied()
	before := f.getNode("m3").Pushed
	f.must(f.m1.Signal(t.Context(), "STOP", lab.Broker))
	t.Cleanup(func() { f.must(f.m1.Signal(context.Background(), "CONT", lab.Broker)) }) // in case the test fails early
	f.runMesh("assign", "page", "--node", "m3", "--set", "text=pushed during freeze")
	push := f.startMeshCommand("push", "m3", "-y")
	// The controller may notice the freeze before or after it records the push.
	f.waitFor("the push is recorded", func() bool { return f.getNode("m3").Pushed > before })
	if n := f.getNode("m3"); n.State != api.NodePushed {
		t.Errorf("state = %s, want pushed", n.State)
	}
	f.waitFor("mesh doctor reports the broker", func() bool {
		output, _ := f.tryRun(f.m1, "mesh", "doctor")
		return strings.Contains(output, "the broker is not usable")
	})
	if n := f.getNode("m3"); n.Applied != before {
		t.Errorf("applied generation during the freeze = %d, want %d", n.Applied, before)
	}
	if got := f.mustGet(f.m3, f.m2, 8095); got != "before" {
		t.Errorf("page during the freeze = %q, want before", got)
	}

	f.must(f.m1.Signal(t.Context(), "CONT", lab.Broker))
	f.awaitCommand("the push", push)
	f.waitAllApplied()
	if got := f.mustGet(f.m3, f.m2, 8095); got != "pushed during freeze" {
		t.Errorf("page after the freeze = %q, want the pushed text", got)
	}
}

func TestClockSkewIsToleratedAndReported(t *testing.T) {
	f := sharedFleet(t)
	t.Cleanup(func() { f.must(f.m3.SetClock(shared.clockOffset)) })
	for _, offset := range []time.Duration{2 * time.Hour, -2 * time.Hour} {
		direction := "ahead of the mesh's"
		if offset < 0 {
			direction = "behind the mesh's"
		}
		f.must(f.m3.SetClock(shared.clockOffset + offset))
		text := "off by " + offset.String()
		f.deployModule(f.m3, "page", "text="+text)
		if got := f.mustGet(f.m3, f.m2, 8095); got != text {
			t.Errorf("clock %s: page = %q, want the pushed text", text, got)
		}
		for _, command := range []string{"status", "doctor"} {
			f.waitFor("mesh "+command+" reports the clock skew", func() bool {
				output, _ := f.tryRun(f.m1, "mesh", command)
				return strings.Contains(output, "its clock is 2h") && strings.Contains(output, direction)
			})
		}
		if n := f.getNode("m3"); n.State != api.NodeApplied {
			t.Errorf("clock %s: state = %s, want applied", text, n.State)
		}
	}
}

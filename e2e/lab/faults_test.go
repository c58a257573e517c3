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
	"github.com/mesh-control/mesh/internal/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

// serves says what the module page, or another on its port, answers on a machine, asked from another.
func (f fleet) serves(m, from *lab.Machine, port int) string {
	f.Helper()
	out, _ := f.try(from, "curl", "-fsS", "--max-time", "3", fmt.Sprintf("http://%s:%d/", m.Name, port))
	return out
}

// containers are the ids of a module's, running or not.
func (f fleet) containers(m *lab.Machine, module string) []string {
	f.Helper()
	return strings.Fields(f.on(m, "docker", "ps", "-aq", "--no-trunc", "--filter", "label=mesh.module="+module))
}

// begun is a command of the operator that is under way.
type begun struct {
	out  bytes.Buffer
	done chan error
}

// begin starts the operator's command. It has to be awaited.
func (f fleet) begin(args ...string) *begun {
	f.Helper()
	b := &begun{done: make(chan error, 1)}
	cmd := f.m1.Command(f.Context(), "mesh", args...)
	cmd.Stdout, cmd.Stderr = &b.out, &b.out
	f.must(cmd.Start())
	go func() { b.done <- cmd.Wait() }()
	return b
}

func (f fleet) await(what string, b *begun) {
	f.Helper()
	select {
	case err := <-b.done:
		if err != nil {
			f.Fatalf("%s: %v\n%s", what, err, &b.out)
		}
	case <-time.After(patience):
		f.Fatalf("%s did not end", what)
	}
}

// healed puts a machine's cable back, whatever became of the test.
func (f fleet) healed(m *lab.Machine) {
	f.Cleanup(func() {
		f.must(m.Heal(context.Background()))
		f.whole()
	})
}

// A machine that stood still goes on with what was begun on it from outside.
func TestWhatWasBegunOnAMachineGoesOnWithIt(t *testing.T) {
	f := theFleet(t)
	cmd := f.m3.Command(t.Context(), "sh", "-c", "echo started; exec cat")
	var out testenv.Buffer
	cmd.Stdout = &out
	input, err := cmd.StdinPipe()
	f.must(err)
	f.must(cmd.Start())
	f.until("the command starts", func() bool { return out.String() != "" })
	f.must(f.m3.Signal(t.Context(), "STOP", ""))
	t.Cleanup(func() { f.must(f.m3.Signal(context.Background(), "CONT", "")) })
	f.until("nsenter stops with its child", func() bool {
		status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", cmd.Process.Pid))
		return bytes.Contains(status, []byte("(stopped)"))
	})
	f.must(f.m3.Signal(t.Context(), "CONT", ""))
	f.must(input.Close())
	ended := make(chan error, 1)
	go func() { ended <- cmd.Wait() }()
	select {
	case err := <-ended:
		f.must(err)
	case <-time.After(patience):
		f.must(cmd.Cancel())
		t.Error("it stands still")
	}
}

// For ten minutes the first machine, with controller, database, broker and registry, reaches no other.
// What runs goes on, a build that was under way is recorded once, and what was pushed meanwhile arrives.
func TestTheControllersMachineIsCutOffForTenMinutes(t *testing.T) {
	f := theFleet(t)
	f.newWord()
	f.builds()
	f.runs(f.m3, "page", "text=before")
	f.whole()
	running := f.containers(f.m3, "page")
	build := f.begin("build", "beat")
	f.until("the second machine builds", func() bool { return f.building(f.m2, "beat") })
	builds := f.buildsOf("beat")

	f.must(f.m1.Cut(t.Context()))
	f.healed(f.m1)
	f.pass(10 * time.Minute)
	f.until("m1 says that it hears of neither", func() bool {
		return f.node("m2").State == api.NodeSilent && f.node("m3").State == api.NodeSilent && f.node("m1").State == api.NodeApplied
	})
	said, _ := f.try(f.m1, "mesh", "doctor")
	for _, name := range []string{"m2", "m3"} {
		if !strings.Contains(said, "node "+name+" does not report") {
			t.Errorf("mesh doctor does not say that %s is silent:\n%s", name, said)
		}
	}
	f.mesh("assign", "page", "--node", "m3", "--set", "text=after")
	out, err := f.try(f.m1, "mesh", "push", "m3", "-y", "--timeout", "10s")
	if err == nil || !strings.Contains(out, "silent") {
		t.Errorf("a push to a machine that is cut off: %v\n%s", err, out)
	}
	if got := f.serves(f.m3, f.m2, 8095); got != "before" {
		t.Errorf("cut off from the controller, the page says %q", got)
	}

	f.must(f.m1.Heal(t.Context()))
	f.whole()
	f.await("the build that was under way", build)
	if after := f.buildsOf("beat"); len(after) != len(builds) || after[0].ID != builds[0].ID || after[0].State != "built" {
		t.Errorf("the build is recorded as %+v, of %d; before there were %d", after[0], len(after), len(builds))
	}
	if got := f.serves(f.m3, f.m2, 8095); got != "after" {
		t.Errorf("after the push arrived, the page says %q", got)
	}
	if after := f.containers(f.m3, "page"); fmt.Sprint(after) != fmt.Sprint(running) {
		t.Errorf("its container was %v and is %v", running, after)
	}
}

// A node is cut off after it has begun what was pushed and before it can say so.
func TestANodeIsCutOffWhileAPushIsUnderWay(t *testing.T) {
	f := theFleet(t)
	round := fmt.Sprint(time.Now().Unix())
	f.mesh("assign", "slow", "--node", "m3", "--set", "round="+round)
	push := f.begin("push", "m3", "-y")
	working := func() bool {
		var report schema.Report
		f.must(json.Unmarshal([]byte(f.on(f.m3, "mesh-host", "status", "--json")), &report))
		return report.Applied < report.Seen
	}
	f.until("the new container runs, and does not answer yet", func() bool {
		return strings.Contains(f.on(f.m3, "docker", "ps", "--no-trunc", "--format", "{{.Command}}"), "echo "+round) && working()
	})
	f.must(f.m3.Cut(t.Context()))
	f.healed(f.m3)
	f.until("the host has done it by itself", func() bool { return !working() })
	if got := f.serves(f.m3, f.m3, 8096); got != round {
		t.Errorf("cut off, the machine serves %q, want %q", got, round)
	}
	containers := f.containers(f.m3, "slow")
	if n := f.node("m3"); n.State != api.NodePushed || n.Applied == n.Pushed {
		t.Errorf("the mesh calls it %s, generation %d applied of %d", n.State, n.Applied, n.Pushed)
	}

	f.must(f.m3.Heal(t.Context()))
	f.await("the push", push)
	f.whole()
	if after := f.containers(f.m3, "slow"); len(after) != 1 || fmt.Sprint(after) != fmt.Sprint(containers) {
		t.Errorf("the containers were %v and are %v", containers, after)
	}
}

func TestTheBrokerStandsStill(t *testing.T) {
	f := theFleet(t)
	f.runs(f.m3, "page", "text=before")
	f.whole()
	f.must(f.m1.Signal(t.Context(), "STOP", lab.Broker))
	t.Cleanup(func() { f.must(f.m1.Signal(context.Background(), "CONT", lab.Broker)) }) // whatever became of the test
	f.mesh("assign", "page", "--node", "m3", "--set", "text=while the broker stood still")
	push := f.begin("push", "m3", "-y")
	f.until("the mesh says what is wrong", func() bool {
		said, _ := f.try(f.m1, "mesh", "doctor")
		return strings.Contains(said, "the broker is not usable")
	})
	if n := f.node("m3"); n.State != api.NodePushed {
		t.Errorf("what was pushed and cannot be sent: the node is %s", n.State)
	}
	if got := f.serves(f.m3, f.m2, 8095); got != "before" {
		t.Errorf("the page says %q", got)
	}

	f.must(f.m1.Signal(t.Context(), "CONT", lab.Broker))
	f.await("the push", push)
	f.whole()
	if got := f.serves(f.m3, f.m2, 8095); got != "while the broker stood still" {
		t.Errorf("the page says %q", got)
	}
}

func TestAMachinesClockIsTwoHoursOff(t *testing.T) {
	f := theFleet(t)
	t.Cleanup(func() { f.must(f.m3.SetClock(raised.passed)) })
	for _, off := range []time.Duration{2 * time.Hour, -2 * time.Hour} {
		says := "ahead of the mesh's"
		if off < 0 {
			says = "behind the mesh's"
		}
		f.must(f.m3.SetClock(raised.passed + off))
		text := "off by " + off.String()
		f.runs(f.m3, "page", "text="+text)
		if got := f.serves(f.m3, f.m2, 8095); got != text {
			t.Errorf("%s, what was pushed is not there: %q", text, got)
		}
		for _, command := range []string{"status", "doctor"} {
			f.until("mesh "+command+" says it", func() bool {
				said, _ := f.try(f.m1, "mesh", command)
				return strings.Contains(said, "its clock is 2h") && strings.Contains(said, says)
			})
		}
		if n := f.node("m3"); n.State != api.NodeApplied {
			t.Errorf("%s the node is %s", text, n.State)
		}
	}
}

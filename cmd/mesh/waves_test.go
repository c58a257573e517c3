package main

import (
	"strings"
	"sync/atomic"
	"testing"

	"github.com/mesh-control/mesh/cmd/mesh/internal/pushes"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

func TestWaveSize(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		text        string
		nodes, want int
	}{{"", 7, 7}, {"", 0, 1}, {"3", 7, 3}, {"10%", 7, 1}, {"10%", 21, 3}, {"100%", 7, 7}, {"0", 7, 0}, {"101%", 7, 0}, {"many", 7, 0}, {"%", 7, 0}} {
		if got, err := (pushes.WaveOptions{Size: c.text}).ResolveWaveSize(c.nodes); got != c.want || (err != nil) != (c.want == 0) {
			t.Errorf("--wave %s of %d nodes = %d, %v, want %d", c.text, c.nodes, got, err, c.want)
		}
	}
}

func TestPushStopsAfterFailedWave(t *testing.T) {
	m := newMesh(t)
	var broken atomic.Bool
	broken.Store(true)
	m.Hold(builtResult("web", "1", nil))
	for _, name := range []string{"n1", "n2", "n3", "n4"} {
		startFakeHost(m.Join(name), func(d schema.Declaration) string {
			if d.Node == "n2" && broken.Load() {
				return "web/run: exit 1"
			}
			return ""
		})
		m.run("assign", "web", "--node", name).wantExit(exitDone)
	}
	m.run("push", "--behind", "--wave", "none", "-y").wantExit(exitUsage)
	failed := m.run("push", "--behind", "--wave", "25%", "-y").wantExit(exitPartly).
		wantStdout("n2    1           failed", "not pushed to: n3, n4").
		wantStdout("web v1: succeeded", "web v2: failed")
	if strings.Contains(failed.stderr, "wave 3") || m.Node("n3").Pushed != 0 {
		t.Errorf("the third wave was pushed:\n%s", failed.stderr)
	}
	broken.Store(false)
	out := decodeOutput[api.PushOut](m.run("push", "--behind", "--wave", "2", "-y", "-o", "json").wantExit(exitDone)).Nodes
	if len(out) != 3 || out[0].Node != "n2" || out[2].State != "applied" {
		t.Errorf("second push = %+v, want n2 to n4 applied", out)
	}
}

func TestPushSkipsSuspendedNode(t *testing.T) {
	m := newMesh(t)
	m.Hold(builtResult("web", "1", nil))
	for _, name := range []string{"n1", "n2"} {
		startFakeHost(m.Join(name), applySucceeds)
		m.run("assign", "web", "--node", name).wantExit(exitDone)
	}
	m.run("node", "suspend", "n2", "--reason", "its disk is being changed").wantExit(exitDone)
	const why = "suspended by anna on "
	m.run("push", "--behind", "-y").wantExit(exitDone).wantStdout("web v1: succeeded").wantStderr("n2 is skipped: " + why)
	m.run("push", "--behind", "-y").wantExit(exitDone).wantStdout("nothing else is behind").wantStderr("n2 is skipped: " + why)
	m.run("push", "n2", "-y").wantExit(exitBlocked).wantStderr("n2 is "+why, ": its disk is being changed", "hint: mesh node resume n2")
	m.run("rollback", "n2", "-y").wantExit(exitBlocked).wantStderr("n2 is "+why, "hint: mesh node resume n2")
	m.run("behind").wantExit(exitDone).wantStdout("n2", why)
	m.run("plan").wantExit(exitDone).wantStdout("n2 (", why)
	m.run("plan", "--exit-code").wantExit(exitDone)
	m.run("status").wantExit(exitDone).wantStdout("suspended", why)
	m.run("doctor").wantExit(exitDone).wantStdout("delivery.suspended", "fix: mesh node resume n2")
	m.run("why", "web", "n2").wantExit(exitDone).wantStdout(why, "next: mesh node resume n2, then mesh deploy web --no-build")
	// The controller also skips a node that was suspended after planning.
	plan, err := api.DeliveryPlan.Do(t.Context(), m.Mesh, api.PlanIn{Nodes: []string{"n2"}})
	if err != nil {
		t.Fatal(err)
	}
	pushed, err := api.DeliveryPush.Do(t.Context(), m.Mesh, api.PushIn{Plans: map[string]string{"n2": plan.Nodes[0].Hash}})
	if err != nil || pushed.Nodes[0].State != "suspended" || pushed.Nodes[0].Generation != 0 {
		t.Errorf("push = %+v, %v, want state suspended and no generation", pushed, err)
	}
	m.run("node", "resume", "n2").wantExit(exitDone)
	m.run("node", "resume", "n2").wantExit(exitFailed).wantStderr("is not suspended")
	m.run("push", "--behind", "-y").wantExit(exitDone).wantStdout("web v2: succeeded")
}

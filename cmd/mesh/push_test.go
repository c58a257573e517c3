package main

import (
	"strings"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

func TestPushToUnreachableHostExits4(t *testing.T) {
	m := newMesh(t)
	m.Join("n1")
	m.Hold(builtResult("web", "1", nil))
	m.run("assign", "web", "--node", "n1").wantExit(exitDone)
	m.run("plan", "n1").wantExit(exitDone) // wait here until n1's declaration is computed, so that the push does not have to
	// The timeout can expire before the push is confirmed. A repeated push waits for the same generation.
	waited := func(r result) bool { return strings.Contains(r.stderr, "timed out waiting for n1") }
	m.runUntil(waited, "push", "n1", "-y", "--timeout", "3s").wantExit(exitPartly).
		wantStdout("n1    1           pushed").
		wantStderr("mesh: push: timed out waiting for n1; ", "hint: mesh node ls")
	if state := m.Node("n1"); state.Pushed != 1 || state.Applied != 0 {
		t.Errorf("node = %+v, want generation 1 pushed but not applied", state)
	}
}

func TestPushReportsEachNodeResult(t *testing.T) {
	m := newMesh(t)
	one, two := m.Join("n1"), m.Join("n2")
	m.Hold(builtResult("web", "1", nil))
	m.run("push", "n1", "n2", "-y", "--timeout", "0s").wantExit(exitTimeout)
	m.run("assign", "web", "--node", "n1").wantExit(exitDone).wantStdout("web is assigned to n1")
	m.run("assign", "web", "--node", "n2").wantExit(exitDone)

	// Nothing is pushed without confirmation.
	m.run("push", "--behind").wantExit(exitUsage).wantStdout("+ create", "container", "web/run").
		wantStderr("cannot ask for confirmation", "hint: pass -y to skip the confirmation")
	if state := m.Node("n1"); state.Pushed != 0 {
		t.Fatalf("generation %d was pushed without confirmation", state.Pushed)
	}

	startFakeHost(one, applySucceeds)
	startFakeHost(two, func(d schema.Declaration) string {
		if d.Generation == 1 {
			return "web/run: exit 1"
		}
		return ""
	})
	m.run("push", "--behind", "-y").wantExit(exitPartly).wantStdout("web v1: failed", "n2    1           failed  web/run: exit 1")
	out := decodeOutput[api.PushOut](m.run("push", "--behind", "-y", "-o", "json").wantExit(exitDone)).Nodes
	if len(out) != 1 || out[0].Node != "n2" || out[0].State != "applied" || out[0].Generation != 2 {
		t.Errorf("second push = %+v, want only n2, applied at generation 2", out)
	}
	m.run("push", "--behind", "-y").wantExit(exitDone).wantStdout("nothing is behind")
	m.run("push", "n9", "-y").wantExit(exitFailed).wantStderr("node n9 not found", "hint: mesh node ls")
}

func TestBehindAndPlanExitCodes(t *testing.T) {
	m := newMesh(t)
	n := m.Join("n1")
	startFakeHost(n, applySucceeds)
	m.Hold(builtResult("web", "1", nil))
	m.Source("web", "1")
	m.run("assign", "web", "--node", "n1").wantExit(exitDone)
	m.run("push", "--behind", "-y").wantExit(exitDone)

	m.run("behind", "--exit-code").wantExit(exitDone).wantStdout("nothing is behind")
	m.run("plan", "--exit-code").wantExit(exitDone).wantStdout("nothing would change")
	m.run("plan", "n1", "--exit-code").wantExit(exitDone).wantStdout("n1 (", "0 changes")

	m.Source("web", "2")
	m.run("behind", "--exit-code").wantExit(exitBehind).wantStdout("web", hex40("web2")[:12], hex40("web1")[:12], "no node is behind")
	m.run("behind").wantExit(exitDone)
	m.run("why", "web").wantExit(exitDone).wantStdout("behind", "next: mesh build --behind")

	m.Hold(builtResult("web", "2", nil))
	m.run("plan", "--exit-code").wantExit(exitBehind).wantStdout("± recreate", "web/run")
	m.run("plan", "n1", "--exit-code").wantExit(exitBehind)
	m.run("plan").wantExit(exitDone)
	m.run("behind", "--exit-code").wantExit(exitBehind).wantStdout("no module needs a build", "n1    web ", " -> ")
	behind := decodeOutput[api.BehindOut](m.run("behind", "--exit-code", "-o", "json").wantExit(exitBehind))
	if len(behind.Modules) != 0 || len(behind.Nodes) != 1 {
		t.Errorf("behind = %+v, want one node and no modules", behind)
	}
	m.run("why", "web", "n1").wantExit(exitDone).wantStdout("next: mesh deploy web --no-build")
	m.run("push", "--behind", "-y").wantExit(exitDone)
	m.run("behind", "--exit-code").wantExit(exitDone)
}

func TestPlanReadsByModuleAndEndsWithWhatIsNotBuilt(t *testing.T) {
	m := newMesh(t)
	m.Hold(siteModule("1"), builtResult("web", "1", nil))
	for _, name := range []string{"n1", "n2"} {
		startFakeHost(m.Join(name), applySucceeds)
		m.run("assign", "site", "--node", name).wantExit(exitDone)
	}
	m.run("push", "--behind", "-y").wantExit(exitDone).wantStdout("1. deploy site on n1, n2", "site v1: succeeded")
	m.Hold(siteModule("2"))
	m.Source("web", "2")
	m.run("assign", "site", "--node", "n1", "--node", "n2", "--set", "v=2").wantExit(exitDone)
	m.run("plan").wantStdout("source: "+hex40("site1")[:7]+" → "+hex40("site2")[:7], "setting v: added",
		"  1. deploy site on n1\n  2. deploy site on n2\n", "\n  on n1, n2:\n", "not built yet: web; run mesh build --behind")
	m.run("push", "--behind", "-y").wantExit(exitDone).wantStdout("site v2: succeeded")
	m.run("rollback", "site", "--to", "v1", "-y").wantExit(exitDone)
}

func TestPlanOfANewReplicaRemovesNoSettingOfAnotherNode(t *testing.T) {
	m := newMesh(t)
	m.Hold(siteModule("1"))
	for _, name := range []string{"n1", "n2"} {
		startFakeHost(m.Join(name), applySucceeds)
	}
	m.run("assign", "site", "--node", "n1", "--set", "v=2").wantExit(exitDone)
	m.run("push", "--behind", "-y").wantExit(exitDone)
	m.run("assign", "site", "--node", "n2").wantExit(exitDone)
	if plan := m.run("plan").wantStdout("deploy site on n2").stdout; strings.Contains(plan, "setting v") {
		t.Errorf("plan = %q, want no change of the setting, which n1 keeps", plan)
	}
	m.run("unassign", "site", "--node", "n1", "-y").wantExit(exitDone)
	m.run("plan").wantStdout("setting v: removed")
}

package main

import (
	"testing"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

func TestAssignAtPinsAModule(t *testing.T) {
	m := newMesh(t)
	startFakeHost(m.Join("n1"), applySucceeds)
	m.Hold(builtResult("web", "1", nil))
	m.Hold(builtResult("web", "2", nil))
	one, two := builtResult("web", "1", nil).Digest[7:19], builtResult("web", "2", nil).Digest[7:19]
	m.run("assign", "web", "--node", "n1", "--at", one).wantExit(exitDone).wantStdout("pinned to " + one + "; --latest removes the pin")
	m.run("push", "--behind", "-y").wantExit(exitDone)
	m.run("push", "--behind", "-y").wantExit(exitDone).wantStdout("nothing is behind")
	m.run("push", "--behind", "-y", "-o", "json").wantExit(exitDone).wantStdout(`"nodes": []`)
	pinned := "pinned to " + one + "; " + two + " is the newest"
	m.run("node", "show", "n1").wantExit(exitDone).wantStdout("running", pinned)
	m.run("plan", "n1").wantExit(exitDone).wantStdout("= web is " + pinned)
	m.run("why", "web", "n1").wantExit(exitDone).wantStdout(pinned)
	m.run("status").wantExit(exitDone).wantStdout("on n1 " + pinned)
	m.run("assign", "web", "--node", "n1", "--at", one, "--latest").wantExit(exitUsage)
	m.run("assign", "web", "--node", "n1", "--latest").wantExit(exitDone)
	m.run("plan", "--exit-code").wantExit(exitBehind)
}

func TestRollbackRestoresPreviousGeneration(t *testing.T) {
	m := newMesh(t)
	startFakeHost(m.Join("n1"), applySucceeds)
	one, two := builtResult("web", "1", nil), builtResult("web", "2", nil)
	for i, version := range []schema.Result{one, two} {
		m.Hold(version)
		if i == 0 {
			m.run("assign", "web", "--node", "n1").wantExit(exitDone)
			m.run("rollback", "n1").wantExit(exitFailed).wantStderr("has no earlier applied configuration", "hint: mesh node history n1")
		}
		m.run("push", "--behind", "-y").wantExit(exitDone)
	}
	m.run("rollback", "n1").wantExit(exitUsage).
		wantStdout("back to generation 1, which anna pushed", "± recreate", "= web is rolled back from ").wantStderr("cannot ask for confirmation")
	m.run("rollback", "n1", "--to", "0").wantExit(exitUsage)
	m.run("rollback", "n1", "-y").wantExit(exitDone).wantStdout("n1    3           applied").wantStderr("n1: generation 3 pushed")
	pinNote := "rolled back from " + cli.ShortID(two.Digest) + " to " + cli.ShortID(one.Digest) + " until its source changes"
	m.run("behind", "--exit-code").wantExit(exitDone) // also waits until the node is composed, which status does not
	m.run("status").wantExit(exitDone).wantStdout("on n1 "+pinNote, cli.ShortID(one.Digest)+"  "+cli.ShortID(one.Manifest.Source.Commit))
	m.run("node", "show", "n1").wantExit(exitDone).wantStdout(pinNote)
	m.run("node", "history", "n1").wantExit(exitDone).wantStdout(
		"web "+cli.ShortID(two.Digest)+" -> "+cli.ShortID(one.Digest)+"  back to generation 1\n", "applied  web "+cli.ShortID(one.Digest)+" added  ")
	if out := decodeOutput[api.NodeHistoryOut](m.run("node", "history", "n1", "-o", "json").wantExit(exitDone)); len(out.Generations) != 3 {
		t.Errorf("history = %+v, want 3 generations", out)
	}
	m.Hold(builtResult("web", "3", nil))
	m.run("behind", "--exit-code").wantExit(exitBehind).wantStdout("n1")
}

func TestPromotePinsTargetNodes(t *testing.T) {
	m := newMesh(t)
	one, two := builtResult("web", "1", nil), builtResult("web", "2", nil)
	m.Hold(one)
	for _, name := range []string{"n1", "n2", "n3"} {
		startFakeHost(m.Join(name), applySucceeds)
		m.run("assign", "web", "--node", name).wantExit(exitDone)
	}
	m.run("node", "label", "n1", "stage=test").wantExit(exitDone)
	m.run("node", "label", "n3", "stage=live").wantExit(exitDone)
	promote := []string{"promote", "web", "--from", "stage=test", "--to", "stage=live"}
	m.run(append(promote, "-y")...).wantExit(exitBlocked).wantStderr("web is not healthy on n1", "hint: mesh why web n1")
	m.run("push", "--behind", "-y").wantExit(exitDone)
	m.Hold(two)
	m.run("push", "n1", "-y").wantExit(exitDone)
	m.Hold(builtResult("web", "3", nil))

	m.run(promote...).wantExit(exitUsage).wantStdout("web "+cli.ShortID(two.Digest)+", which runs on n1", "n3: ").wantStderr("cannot ask for confirmation")
	m.run(append(promote, "-y")...).wantExit(exitDone).
		wantStdout("web is pinned on n3; mesh deploy web --no-build deploys it", "that also updates web on n1, n2; mesh push n3 does not")
	m.run("push", "n3", "-y").wantExit(exitDone)
	for _, on := range m.Node("n3").Modules {
		if on.Running != two.Digest {
			t.Errorf("n3 runs %s, want %s", on.Running, two.Digest)
		}
	}
	m.run("node", "label", "n2", "stage=test").wantExit(exitDone)
	m.run(append(promote, "-y")...).wantExit(exitBlocked).
		wantStderr("n1 runs version " + cli.ShortID(two.Digest) + " of module web, but node n2 runs version " + cli.ShortID(one.Digest))
	m.run("promote", "web", "--from", "stage=none", "--to", "stage=live").wantExit(exitFailed).wantStderr("no node with label stage=none has module web")
	m.run("promote", "web", "--from", "stage=test", "--to", "live").wantExit(exitUsage)
}

func TestPromoteJudgesOnlyItsModule(t *testing.T) {
	m := newMeshWithFailingSiteModule(t, func(r *schema.Report, _ schema.Declaration) {
		r.Outcome = api.NodeRolledBack
		r.Resources[1].Message = "rolled back: unhealthy"
	})
	m.run("node", "label", "n1", "stage=test").wantExit(exitDone)
	m.Hold(siteModule("2"))
	m.run("push", "n1", "--whole", "-y").wantExit(exitPartly)
	m.run("promote", "site", "--from", "stage=test", "--to", "stage=test", "-y").wantExit(exitBlocked)
	m.run("promote", "web", "--from", "stage=test", "--to", "stage=test", "-y").wantExit(exitDone)
}

package main

import (
	"strings"
	"testing"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/schema"
)

func withVolume(name string) func(*schema.Manifest) {
	return func(m *schema.Manifest) { m.Resources[0].Mounts = []schema.Mount{{Volume: name, Target: "/data"}} }
}

func TestRelocatingAStatefulModuleNeedsTheFlag(t *testing.T) {
	m := newMesh(t)
	for _, node := range []string{"n1", "n2"} {
		startFakeHost(m.Join(node), applySucceeds)
	}
	m.Hold(builtResult("wiki", "1", func(m *schema.Manifest) {
		m.Resources[0].Mounts = []schema.Mount{{Source: "/srv/wiki", Target: "/data"}}
	}))
	m.run("assign", "wiki", "--node", "n1").wantExit(exitDone)
	m.run("push", "--behind", "-y").wantExit(exitDone)
	moved := strings.Replace(m.run("export").stdout, `"node": "n1"`, `"node": "n2"`, 1)
	m.runWithInput(t.Context(), moved, nil, "apply", "-f", "-", "--prune", "-y").wantStderr("wiki is stateful", "--relocate-stateful")
	m.runWithInput(t.Context(), moved, nil, "apply", "-f", "-", "--prune", "-y", "--relocate-stateful").wantExit(exitDone)
	m.run("plan").wantStdout("wiki starts without its data in /srv/wiki; the existing data stays on n1")

	m.run("unassign", "wiki", "--node", "n2", "-y").wantExit(exitDone)
	m.run("node", "cordon", "n2").wantExit(exitDone)
	m.run("place", "wiki").wantExit(exitDone).wantStdout("n1")
	m.run("node", "uncordon", "n2").wantExit(exitDone)
	m.run("node", "drain", "n1", "-y").wantExit(exitPartly).wantStdout("it is stateful", "mesh move wiki --to NODE")
	m.run("node", "drain", "n1", "-y", "--relocate-stateful").wantExit(exitDone).wantStdout("moves to n2")
	m.run("volume", "rm", "wiki/data", "--node", "n1", "-y").wantExit(exitFailed).wantStderr("does not report volumes", "its container engine")
	m.run("node", "forget", "n2", "-y").wantStderr("wiki is stateful")
	m.run("node", "forget", "n2", "-y", "--relocate-stateful").wantExit(exitDone)
}

func TestLongVolumeIsListedUntilRemoved(t *testing.T) {
	c := newHostFixture(t)
	c.deployApp("1", "exec sleep 1000", withVolume("old"))
	c.run("volume", "ls").wantExit(exitDone).wantStdout("app/old", "n2", "in use")
	c.run("volume", "rm", "app/old", "-y").wantStderr("is in use")
	c.run("volume", "rm", "app/other", "-y").wantExit(exitFailed).wantStderr("there is no volume app/other")
	c.run("volume", "rm", "app", "-y").wantExit(exitUsage)

	good := c.Node("n2").On("app").Running
	c.Hold(builtResult("app", "2", func(m *schema.Manifest) {
		m.Resources = []schema.Resource{{ID: "web", Type: schema.TypeContainer, Image: c.image, Entrypoint: []string{"/none"}, Networks: []string{"host"}}}
	}))
	c.run("volume", "discard", "app/web", "/data").wantExit(exitDone)
	c.run("push", "n2", "--whole", "-y").wantExit(exitPartly).wantStdout("app/web loses its mount at /data", "rolled-back")
	c.run("why", "app", "n2").wantStdout("n2 runs sha256:" + cli.ShortID(good))
	c.run("plan").wantStdout("app is held back: its new version failed before")
	c.run("plan", "--retry").wantStdout("interrupts: app/web, app/daemon", "retries the release of app")

	c.run("unassign", "app", "--node", "n2", "-y").wantExit(exitDone)
	c.run("push", "n2", "-y").wantExit(exitDone)
	c.run("volume", "rm", "app/old").wantExit(exitUsage).wantStderr("no terminal")
	c.run("volume", "ls", "app").wantStdout("app/old", "unused")
	c.run("volume", "rm", "app/old", "-y").wantExit(exitDone).wantStdout("deleted volume app/old on n2")
	testenv.Eventually(t, testenv.Timeout, "the volume is gone", func() bool { return c.run("volume", "ls").hasLine("no volumes") })
	c.run("audit", "ls").wantExit(exitDone).wantStdout("volumes/remove")
}

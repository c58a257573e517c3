package main

import (
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/testenv"
	"github.com/mesh-control/mesh/schema"
)

func withVolume(name string) func(*schema.Manifest) {
	return func(m *schema.Manifest) { m.Resources[0].Mounts = []schema.Mount{{Volume: name, Target: "/data"}} }
}

func TestRelocatingAStatefulModuleNeedsTheFlag(t *testing.T) {
	m := newMesh(t)
	for _, node := range []string{"n1", "n2"} {
		listen(m.Join(node), works)
	}
	m.Hold(built("wiki", "1", func(m *schema.Manifest) {
		m.Resources[0].Mounts = []schema.Mount{{Source: "/srv/wiki", Target: "/data"}}
	}))
	m.run("assign", "wiki", "--node", "n1").exits(exitDone)
	m.run("push", "--behind", "-y").exits(exitDone)
	moved := strings.Replace(m.run("export").stdout, `"node": "n1"`, `"node": "n2"`, 1)
	m.runWith(t.Context(), moved, nil, "apply", "-f", "-", "--prune", "-y").warns("wiki is stateful", "--relocate-stateful")
	m.runWith(t.Context(), moved, nil, "apply", "-f", "-", "--prune", "-y", "--relocate-stateful").exits(exitDone)
	m.run("plan").says("wiki starts without its data in /srv/wiki; the existing data stays on n1")

	m.run("unassign", "wiki", "--node", "n2", "-y").exits(exitDone)
	m.run("node", "cordon", "n2").exits(exitDone)
	m.run("place", "wiki").exits(exitDone).says("n1")
	m.run("node", "uncordon", "n2").exits(exitDone)
	m.run("node", "drain", "n1", "-y").exits(exitPartly).says("it is stateful")
	m.run("node", "drain", "n1", "-y", "--relocate-stateful").exits(exitDone).says("goes to n2")
	m.run("volume", "rm", "wiki/data", "--node", "n1", "-y").exits(exitFailed).warns("does not report volumes", "mesh assign host --node n1")
	m.run("node", "forget", "n2", "-y").warns("wiki is stateful")
	m.run("node", "forget", "n2", "-y", "--relocate-stateful").exits(exitDone)
}

func TestVolumeIsListedUntilRemoved(t *testing.T) {
	c := newCommanded(t)
	c.runs("1", "exec sleep 1000", withVolume("old"))
	c.run("volume", "ls").exits(exitDone).says("app/old", "n2", "in use")
	c.run("volume", "rm", "app/old", "-y").warns("is in use")
	c.run("volume", "rm", "app/other", "-y").exits(exitFailed).warns("there is no volume app/other")
	c.run("volume", "rm", "app", "-y").exits(exitUsage)

	good := c.Node("n2").On("app").Running
	c.Hold(built("app", "2", func(m *schema.Manifest) {
		m.Resources = []schema.Resource{{ID: "web", Type: schema.TypeContainer, Image: c.image, Entrypoint: []string{"/none"}, Networks: []string{"host"}}}
	}))
	c.run("push", "n2", "-y").exits(exitPartly).says("app/web loses its mount at /data", "rolled-back")
	c.run("why", "app", "n2").says("n2 runs sha256:" + short(good))
	c.run("plan").says("interrupts: app/web, app/daemon", "retries the release of app")

	c.run("unassign", "app", "--node", "n2", "-y").exits(exitDone)
	c.run("push", "n2", "-y").exits(exitDone)
	c.run("volume", "rm", "app/old").exits(exitUsage).warns("no terminal")
	c.run("volume", "ls", "app").says("app/old", "unused")
	c.run("volume", "rm", "app/old", "-y").exits(exitDone).says("deleted volume app/old on n2")
	testenv.Eventually(t, testenv.Timeout, "the volume is gone", func() bool { return c.run("volume", "ls").has("no volumes") })
	c.run("audit", "ls").exits(exitDone).says("volumes/remove")
}

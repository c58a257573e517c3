package main

import (
	"testing"

	"github.com/mesh-control/mesh/reconcile/host/engine"
	"github.com/mesh-control/mesh/schema"
)

func TestLongRestartStopsAtFirstFailure(t *testing.T) {
	c := newHostFixture(t)
	// The test service fails on any start after the first, and the container depends on it.
	once := t.TempDir()
	c.deployApp("1", "[ -e "+once+" ] && rmdir "+once+" && exec sleep 1000; echo broken by hand; exit 3", func(m *schema.Manifest) {
		m.Resources[0].After = []string{"daemon"}
	})
	name := engine.Name("n2", "app/web")
	inspect := func() engine.Container {
		found, err := c.engine.Inspect(t.Context(), name)
		if err != nil {
			t.Fatal(err)
		}
		return found
	}
	before := inspect()
	c.run("restart", "app/web").wantExit(exitUsage).wantStderr("restart container app/web on n2", "-y")
	if inspect().Started != before.Started {
		t.Fatal("the container restarted without confirmation")
	}
	c.run("restart", "app/web", "-y").wantExit(exitDone).wantStdout("n2  app/web  running after")
	restarted := inspect()
	if restarted.ID != before.ID || !restarted.Started.After(before.Started) {
		t.Errorf("container before = %+v, after = %+v, want the same ID and a later start", before, restarted)
	}
	c.run("restart", "app", "-y").wantExit(exitFailed).wantStdout("n2  app/daemon  failed after", "broken by hand", "n2  app/web  untouched\n")
	if now := inspect(); now.Started != restarted.Started {
		t.Error("the container was restarted after the service failed")
	}
}

package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/schema"
)

func TestLongLogsReadAndFollow(t *testing.T) {
	c := newHostFixture(t)
	more := filepath.Join(t.TempDir(), "more")
	c.deployApp("1", `for i in 1 2 3; do echo said $i; done; while [ ! -e `+more+` ]; do sleep 0.05; done; echo afterwards; exec sleep 1000`)

	all := c.run("logs", "app").wantExit(exitDone).
		wantStdout("n2 app/web | started [serve 127.0.0.1:0 /none]\n", "n2 app/daemon | said 1\n", "n2 app/daemon | said 3\n")
	if all.countLines("n2 ") != 4 {
		t.Errorf("want 4 lines from n2, got:\n%s", all.stdout)
	}
	if one := c.run("logs", "app/daemon", "--tail", "2").wantExit(exitDone); one.stdout != "said 2\nsaid 3\n" {
		t.Errorf("--tail 2 output = %q, want the last two lines", one.stdout)
	}
	if since := c.run("logs", "app/web", "--since", "1h").wantExit(exitDone); since.stdout != "started [serve 127.0.0.1:0 /none]\n" {
		t.Errorf("--since 1h output = %q, want the start line", since.stdout)
	}

	if found := c.run("logs", "app", "--grep", "said 2|serve").wantExit(exitDone).wantStdout("said 2", "started"); found.countLines("n2 ") != 2 {
		t.Errorf("--grep output = %q, want two lines", found.stdout)
	}
	c.run("logs", "app", "--grep", "(").wantStderr("invalid search pattern")
	c.run("logs", "app/none", "--since", "1h").wantExit(exitFailed).wantStderr("app/none is not running on n2")

	var out testenv.Buffer
	stop := c.runInBackground(&out, "logs", "app", "-f", "--tail", "1")
	reconciletest.Until(t, "the last lines are printed", func() bool { return strings.Contains(out.String(), "said 3") })
	if err := os.WriteFile(more, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	reconciletest.Until(t, "a new line is printed", func() bool { return strings.Contains(out.String(), "afterwards") })
	stop().wantExit(exitInterrupted)
	if got := out.String(); strings.Count(got, "\n") != 3 {
		t.Errorf("want 3 followed lines, got:\n%s", got)
	}

	c.run("logs", "app/web", "--previous").wantExit(exitDone).wantStderr("no previous run")
	c.run("restart", "app/web", "-y").wantExit(exitDone)
	if previous := c.run("logs", "app/web", "--previous", "--timestamps").wantExit(exitDone); previous.countLines("2") != 1 {
		t.Errorf("--previous --timestamps output = %q, want the first run's line with its time", previous.stdout)
	}

	c.run("logs", "app/none").wantExit(exitFailed).wantStderr(`module app has no resource "none"`, "daemon, web")
	c.run("logs", "other").wantExit(exitFailed).wantStderr("module other is not deployed on any node")

	// Add node n1, which never responds to log requests; n2's logs must still be printed. Also add a module
	// without containers or services, for which `mesh logs` must fail.
	startFakeHost(c.Join("n1"), applySucceeds)
	c.Hold(builtResult("empty", "1", func(m *schema.Manifest) { m.Resources = []schema.Resource{} }))
	c.run("assign", "app", "--node", "n1").wantExit(exitDone)
	c.run("assign", "empty", "--node", "n1").wantExit(exitDone)
	c.run("push", "n1", "-y").wantExit(exitDone)
	c.runUntil(func(r result) bool { return r.hasLine("n2 app/web | started") }, "logs", "app/web", "--timeout", "3s").
		wantExit(exitTimeout).wantStderr("timed out waiting for n1")
	search := reconciletest.Do(c.Mesh, api.ResourceLogs, api.ResourceLogsIn{Module: "app", Node: "n1", Grep: "x"})
	var sent command.LogsIn
	err := c.Pool.QueryRow(t.Context(), `SELECT payload FROM mesh.commands WHERE id = $1`, search.Commands[0].ID).Scan(&sent)
	if err != nil || sent.Grep != "x" || sent.Archive == nil {
		t.Errorf("request to n1 = %+v, %v; want the pattern and the archive", sent, err)
	}
	c.run("logs", "empty").wantExit(exitFailed).wantStderr("module empty has neither containers nor services", "mesh graph")
	c.run("unassign", "app", "--node", "n1", "-y").wantExit(exitDone)
	c.run("push", "n1", "-y").wantExit(exitDone)
	c.run("logs", "app", "--since", "1h").wantExit(exitDone).wantStdout("said 1").wantStderr("the lines from n1 are missing")

	// `mesh logs` reports a disconnected host immediately, then waits for it until the timeout.
	c.machine.run("stop").wantExit(0)
	started := time.Now()
	disconnected := func(r result) bool { return strings.Contains(r.stderr, "waiting for n2: its host is not connected") }
	c.runUntil(disconnected, "logs", "app", "--timeout", "3s").wantExit(exitTimeout).wantStderr("mesh node ls", "timed out waiting for n2")
	if took := time.Since(started); took < 2*time.Second {
		t.Errorf("waited %s, want at least 2s", took)
	}
}

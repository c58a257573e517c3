package main

import (
	"os"
	"syscall"
	"testing"

	"github.com/mesh-control/mesh/reconcile/host"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/schema"
)

func TestLongRunJobOnARealHost(t *testing.T) {
	c := newHostFixture(t)
	c.deployApp("1", "", func(m *schema.Manifest) {
		job := func(id string, arguments ...string) schema.Resource {
			return schema.Resource{
				ID: id, Type: schema.TypeJob, Image: c.image, Command: arguments, Networks: []string{"none"},
				Mounts: []schema.Mount{{Source: "/srv/data", Target: "/data"}},
			}
		}
		m.Resources = []schema.Resource{
			job("migrate", "append", "/data/log", "migrate", "/app", "0"), job("report", "exit", "42"), job("endless", "run"),
			job("import", "append", "/data/log", "import", "/data/done", "0"), {ID: "data", Type: schema.TypeDirectory, Path: "/srv/data"},
		}
		m.Resources[0].When, m.Resources[1].Schedule = schema.WhenRelease, "0 0 29 2 *"
	})
	c.run("run", "app").wantExit(exitUsage).wantStderr("not MODULE/JOB")
	c.run("run", "app/reprot").wantExit(exitFailed).wantStderr(`no deployed job "reprot"`, "app/report")
	c.run("job", "logs", "app/reprot").wantExit(exitFailed).wantStderr(`no deployed job "reprot"`, "app/report")
	c.run("run", "app/report", "--node", "n9").wantExit(exitFailed).wantStderr("node n9 not found")
	c.run("run", "app/report").wantExit(42).wantStdout("words before the end\n").wantStderr("failed (exited with code 42)")
	c.run("job", "ls").wantExit(exitDone).wantStdout("0 0 29 2 *", "-02-29 00:00 UTC", "failed")

	startDetached := func(job string) {
		c.run("run", job, "--detach").wantExit(exitDone)
		reconciletest.Until(t, job+" has output", func() bool { return c.run("job", "logs", job).stdout != "" })
	}
	startDetached("app/import")
	startDetached("app/endless")
	layout := host.NewLayout(c.machine.root)
	if pid := host.Running(layout); pid == 0 || syscall.Kill(pid, syscall.SIGKILL) != nil {
		t.Fatalf("cannot kill the host with PID %d", pid)
	}
	reconciletest.Until(t, "the host has exited", func() bool { return host.Running(layout) == 0 })
	if err := os.WriteFile(layout.Path("/srv/data/done"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	c.machine.run("run", "--detach").wantExit(0)
	c.run("job", "logs", "-f", "app/import").wantExit(exitDone).wantStderr("succeeded")
	c.run("job", "cancel", "app/endless").wantExit(exitDone).wantStdout("cancelled by")
	c.run("job", "history", "app/migrate").wantExit(exitDone).wantStdout("release", "succeeded")
	if work := c.machine.readFile("srv/data/log"); work != "migrate\nimport\n" {
		t.Errorf("work = %q, want one run of each job", work)
	}
}

package main

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/host"
	"github.com/mesh-control/mesh/reconcile/host/engine"
)

func TestExecSuggestsDashesBeforeTheCommand(t *testing.T) {
	newMesh(t).run("exec", "app", "ls", "-l").wantExit(exitUsage).wantStderr("mesh exec app -- ls")
}

func TestLongExecRunsOneCommandInAContainer(t *testing.T) {
	c := newHostFixture(t)
	c.deployApp("1", "exec sleep 1000")
	got := c.runWithInput(t.Context(), "given\n", nil, "exec", "app", "--", "/app", "copy", "42").wantExit(42).wantStderr("copied\n")
	if got.stdout != "started [copy 42]\ngiven\n" {
		t.Errorf("stdout = %q, want the start line and the forwarded input", got.stdout)
	}
	c.run("exec", "app/daemon", "--", "/bin/sh").wantExit(exitFailed).wantStderr("app/daemon is a service", "log in to n2")
	c.run("exec", "app", "/app").wantExit(exitUsage).wantStderr("followed by -- and the command")
	c.run("exec", "app", "--", "/none").wantExit(126).wantStdout("/none").wantStderr("has no shell")

	// A timeout stops the command and its children, but not the container.
	attempts := 0
	c.runUntil(func(r result) bool {
		attempts++
		return strings.Contains(r.stderr, "command timed out after 1s")
	}, "exec", "app/web", "--timeout", "2s", "--", "/app", "sleep", "forever").wantExit(exitTimeout)
	web, err := c.engine.Inspect(t.Context(), engine.Name("n2", "app/web"))
	if err != nil || !web.Running() {
		t.Errorf("container = %+v, %v, want it running", web, err)
	}

	events := c.readEvents("resource.exec")
	if len(events) < 3 || len(events) > 2+attempts ||
		!strings.Contains(events[0], `"by":"anna"`) || !strings.Contains(events[0], `"program":"/app"`) {
		t.Errorf("events = %q, want one per command, with the operator and program", events)
	}
	if all := strings.Join(events, ""); strings.Contains(all, "given") || strings.Contains(all, "copy") {
		t.Error("an event contains the command's input or arguments")
	}

	// The machine's owner can disable exec, and port forwarding with it, in the host's configuration.
	file := c.reconfigureHost(func(config *host.Config) { config.Refuse = []string{"resource.exec"} })
	c.run("exec", "app", "--", "/app", "copy", "0").wantExit(exitFailed).wantStderr("n2 refuses resource.exec", file)
	c.run("exec", "app", "-o", "json", "--", "/app", "copy", "0").wantExit(exitFailed).wantStderr("n2 refuses resource.exec", file)
	c.run("port-forward", "app", "0:80").wantExit(exitFailed).wantStderr("n2 refuses resource.exec", file)
	c.run("logs", "app/web").wantExit(exitDone).wantStdout("started")
}

// readEvents returns the JSON data of each recorded event of a type, oldest first. It queries the table, because
// extension.ReadOutbox hides an event while another test has an older transaction open.
func (c *hostFixture) readEvents(kind string) []string {
	c.t.Helper()
	var events []json.RawMessage
	c.Transact(func(tx pgx.Tx) error {
		return tx.QueryRow(c.t.Context(), `SELECT coalesce(jsonb_agg(data ORDER BY xid, id), '[]') FROM mesh.outbox WHERE type = $1`, kind).Scan(&events)
	})
	var all []string
	for _, data := range events {
		text, _ := json.Marshal(data)
		all = append(all, string(text))
	}
	return all
}

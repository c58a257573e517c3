package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/reconcile/api"
)

// wantTable compares a table's rows, ignoring the width of its columns and anything after the expected cells.
func (r result) wantTable(rows ...string) {
	r.t.Helper()
	lines := strings.Split(strings.TrimSpace(r.wantExit(exitDone).stdout), "\n")[1:]
	same := len(lines) == len(rows)
	for i := 0; same && i < len(rows); i++ {
		same = strings.HasPrefix(strings.Join(strings.Fields(lines[i]), " "), rows[i])
	}
	if !same {
		r.t.Errorf("%s printed:\n%swant the rows:\n%s", r.command, r.stdout, strings.Join(rows, "\n"))
	}
}

func TestTop(t *testing.T) {
	t.Parallel()
	m := newMeasuredMesh(t)
	_, err := m.Pool.Exec(t.Context(), `
UPDATE mesh.reports SET body = body #- '{inventory,usage}' WHERE node = 'node-0000';
UPDATE mesh.reports SET body = jsonb_set(body, '{inventory,usage}',
  '{"cpu": 3000, "memory": 1073741824, "workloads": {"app-0001/run": {"cpu": 900, "memory": 1048576}}}') WHERE node = 'node-0002';
INSERT INTO mesh.node_capacity (node, cpu, memory, disk, reported) VALUES ('node-0001', 4000, 8589934592, 107374182400, '')`)
	if err != nil {
		t.Fatal(err)
	}
	const old, idle, busy = "node-0000 - - -", "node-0001 1 of 4 (25%) 2GiB of 8GiB (25%) 60GiB of 100GiB (60%)", "node-0002 3 of 4 (75%) 1GiB of 8GiB (12%) -"
	m.run("top").wantTable(busy, idle, old)
	m.run("top", "nodes", "--sort", "memory").wantTable(idle, busy, old)
	m.run("top", "nodes", "node-0002", "node-0000", "--sort", "name").wantTable(old, busy)
	m.run("top", "modules").wantTable("app-0001 3 3 0.95 65MiB", "app-0000 3 3 0.05 64MiB", "ingress 3 3 0.05 64MiB")
	m.run("top", "containers", "app-0001").wantTable(
		"app-0001/run node-0002 running 0.9 1MiB 0", "app-0001/run node-0001 running 0.05 of 0.5 (10%) 64MiB of 256MiB (25%) 0", "app-0001/run node-0000 running - - 0")
	m.run("top", "app-0001").wantExit(exitDone).wantStdout("app-0001/", "RESTARTS")
	m.run("top", "containers", "shpo").wantExit(exitDone).wantStdout("no containers or services of shpo")
	m.run("top", "modules", "--node", "n9").wantExit(exitFailed).wantStderr("node n9 not found")
	m.run("top", "modules", "--sort", "disk").wantExit(exitUsage).wantStderr("expected one of cpu, memory, name")

	t.Run("watch prints a line of JSON per refresh", func(t *testing.T) {
		ctx, interrupt := context.WithCancel(t.Context())
		defer interrupt()
		output, input := io.Pipe()
		go func() {
			run(ctx, []string{"--context", m.context, "top", "--watch", "-o", "json"}, nil, input, io.Discard, func(string) string { return "" })
			input.Close()
		}()
		lines := json.NewDecoder(output)
		for range 2 {
			var out api.NodeUsageOut
			if err := lines.Decode(&out); err != nil || len(out.Nodes) != 3 {
				t.Fatalf("refresh = %+v, %v, want three nodes", out, err)
			}
		}
		interrupt()
		_, _ = io.Copy(io.Discard, output)
	})
	t.Run("capacity distinguishes unreserved from unused", func(*testing.T) {
		m.run("capacity").wantExit(exitDone).wantStdout("100GiB of 100GiB unreserved", "40GiB unused")
		m.run("capacity", "-o", "json").wantExit(exitDone).wantStdout(`"total": {`, `"unused": {`, `"disk": 42949672960`)
	})
}

func TestRedrawClearsTerminalAndFitsItsHeight(t *testing.T) {
	t.Parallel()
	tty, screen := openTerminal(t)
	if err := unix.IoctlSetWinsize(int(tty.Fd()), unix.TIOCSWINSZ, &unix.Winsize{Row: 3, Col: 80}); err != nil {
		t.Fatal(err)
	}
	a := &cli.App{Stdout: cli.SanitizeIfTerminal(tty)}
	if err := a.Redraw(func(w io.Writer) { fmt.Fprint(w, "heading\nfirst\x07\nsecond\n") }); err != nil {
		t.Fatal(err)
	}
	tty.Close()
	shown, _ := io.ReadAll(screen) // ends with EIO
	if want := "\x1b[H\x1b[Jheading\r\nfirst\uFFFD\r\n"; string(shown) != want {
		t.Errorf("terminal shows %q, want %q", shown, want)
	}
}

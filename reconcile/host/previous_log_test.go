package host_test

import (
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/host"
	"github.com/mesh-control/mesh/reconcile/host/engine"
	"github.com/mesh-control/mesh/schema"
)

func (n *node) readLog(id string, previous bool) command.Log {
	n.t.Helper()
	out, err := n.host.ReadLogs(n.t.Context(), command.LogsIn{Resources: []string{id}, Previous: previous})
	check(n.t, err)
	return out.Resources[0]
}

func (n *node) wantPreviousLog(id, after, want string) command.Log {
	n.t.Helper()
	log := n.readLog(id, true)
	if log.Text != want || len(log.LineTimes()) != strings.Count(want, "\n") {
		n.t.Errorf("after %s, the previous log = %+v, want %q with a time for each line", after, log, want)
	}
	return log
}

// createCrashFile avoids an exec if the container's processes are visible. Docker 20.10 can fail to restart a container
// that has exited with one attached.
func (n *node) createCrashFile(c engine.Container) {
	n.t.Helper()
	if engine.InContainer(c.PID, c.ID) {
		check(n.t, os.WriteFile(fmt.Sprintf("/proc/%d/root/dev/crash", c.PID), nil, 0o600))
		return
	}
	// The crash can cut this command short, so its result means nothing.
	_, _ = n.engine.Run(n.t.Context(), c.ID, []string{"/app", "append", "/dev/crash", "x"}, nil, io.Discard, io.Discard)
}

func TestPreviousContainerLogOnEachEngine(t *testing.T) {
	t.Parallel()
	testenv.EachEngine(t, func(t *testing.T, address string) {
		n := newNodeOn(t, address)
		const password = "hunter22-canary"
		secret := schema.Resource{ID: "m/secret.s", Type: schema.TypeFile, Path: "/var/lib/mesh/m/s", Sealed: n.sealSecret("m", "s", password)}
		n.mustApply(secret, n.appContainer("m/c", "run", password))
		if log := n.wantPreviousLog("m/c", "the first start", ""); !strings.Contains(log.Note, "no previous run") {
			t.Errorf("note = %q, want it to report that there is no previous run", log.Note)
		}

		n.mustApply(secret, n.appContainer("m/c", "append", "/dev/null", "x", "/dev/crash", "3")) // each run has a new /dev
		n.restartHost()
		n.wantPreviousLog("m/c", "a replacement", "started [run [redacted]]\n")
		retained := filepath.Join(n.layout.State, "container-logs", "m.c.json")
		if data, err := os.ReadFile(retained); err != nil || strings.Contains(string(data), password) {
			t.Errorf("retained log = %q, %v; want a file without the secret", data, err)
		}

		for crashes := 1; crashes <= 2; crashes++ {
			n.createCrashFile(n.inspectContainer("m/c"))
			eventually(t, "the container runs again", func() bool {
				return strings.Count(n.readLog("m/c", false).Text, "started") == crashes+1 && n.inspectContainer("m/c").Running()
			})
		}
		// Other tests can push the first exit out of a shared Docker daemon's event history, which the note reports.
		run := "started [append /dev/null x /dev/crash 3]\n"
		log := n.readLog("m/c", true)
		if forgotten := path.Base(t.Name()) == "docker" && log.Note != "" && log.Text == run+run; log.Text != run && !forgotten {
			t.Errorf("after two crashes, the previous log = %+v, want %q", log, run)
		}

		broken := expectExit(n.appContainer("m/c", "exit", "3"))
		if outcome, cause := n.apply(secret, broken); outcome != host.OutcomeRolledBack {
			t.Fatalf("outcome = %s (%s), want rolled-back", outcome, cause)
		}
		if log := n.readLog("m/c", true); !strings.HasPrefix(log.Text, "started [exit 3]\nwords before the end\n") || strings.Contains(log.Text, "append") {
			t.Errorf("after a rollback, the previous log = %+v, want only the failed version's output", log)
		}

		n.mustApply()
		n.mustApply()
		_, err := n.host.Prune(t.Context())
		check(t, err)
		if _, err := os.Stat(retained); !os.IsNotExist(err) {
			t.Errorf("stat %s = %v, want the unassigned module's log pruned", retained, err)
		}
	})
}

func TestPreviousServiceLog(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	dir := t.TempDir()
	script := func(text string) schema.Resource {
		return schema.Resource{ID: "m/s", Type: schema.TypeService, Exec: "/bin/sh", Args: []string{"-c", "cd " + dir + "; " + text}}
	}
	waitForOutput := func(text string) {
		eventually(t, "the service prints "+text, func() bool { return strings.Contains(n.readLog("m/s", false).Text, text) })
	}
	n.mustApply(script(`echo >>runs; echo run $(wc -l <runs); until rm crash 2>/dev/null; do sleep 0.05; done; printf 'last words'; exit 1`))
	waitForOutput("run 1")
	n.wantPreviousLog("m/s", "the first start", "")
	for run := 1; run <= 2; run++ {
		check(t, os.WriteFile(filepath.Join(dir, "crash"), nil, 0o600))
		waitForOutput(fmt.Sprintf("run %d", run+1))
		n.wantPreviousLog("m/s", "a crash", fmt.Sprintf("run %d\nlast words\n", run))
		n.restartHost()
	}

	n.mustApply(script(`echo 2031-02-03T04:05:06Z second version; exec sleep 1000`))
	waitForOutput("second version")
	n.wantPreviousLog("m/s", "a replacement", "run 3\n")
	if times, want := n.readLog("m/s", false).LineTimes(), time.Date(2031, 2, 3, 4, 5, 6, 0, time.UTC).UnixNano(); times[len(times)-1] != want {
		t.Errorf("times = %v, want the last to be %d", times, want)
	}

	broken := expectExit(script(`echo cannot start; exit 1`))
	broken.Restart = "no"
	if outcome, cause := n.apply(broken); outcome != host.OutcomeRolledBack {
		t.Fatalf("outcome = %s (%s), want rolled-back", outcome, cause)
	}
	n.wantPreviousLog("m/s", "a rollback", "cannot start\n")
}

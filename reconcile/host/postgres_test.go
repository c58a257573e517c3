package host_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"strconv"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/install/carried"
	"github.com/mesh-control/mesh/reconcile/host"
	"github.com/mesh-control/mesh/reconcile/host/engine"
	"github.com/mesh-control/mesh/schema"
)

// As PID 1, PostgreSQL takes any killed process that it inherits for a crashed backend, and runs crash recovery.
// The tests' Podman is left out, because it has its own PID namespace, in which the host cannot kill an exec.
func TestLongChecksAndExecsDoNotCrashPostgres(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	image, err := carried.Postgres(t.Context(), t.TempDir())
	check(t, err)
	db := schema.Resource{
		ID: "db/server", Type: schema.TypeContainer, Image: n.pushOCILayout("modules/db/server", image.Dir),
		Env: map[string]string{"POSTGRES_PASSWORD": "password"}, Networks: []string{"none"},
		Health: &schema.Health{Interval: 1, Timeout: 120, Window: 120, Exec: []string{
			"sh", "-c", "echo start >>/checks; test -e /slow && sleep 600; sleep 1; pg_isready -q; code=$?; echo end >>/checks; exit $code",
		}},
	}
	n.mustApply(db)
	id := n.inspectContainer(db.ID).ID
	shell := func(script string) string {
		var out strings.Builder
		_, err := n.engine.Run(t.Context(), id, []string{"sh", "-c", script}, nil, &out, io.Discard)
		check(t, err)
		return strings.TrimSpace(out.String())
	}
	count := func(word string) int {
		number, _ := strconv.Atoi(shell("grep -c " + word + " /checks"))
		return number
	}
	// A crash recovery replaces the checkpointer.
	const checkpointer = `psql -U postgres -Atc "SELECT pid FROM pg_stat_activity WHERE backend_type = 'checkpointer'"`
	before := shell(checkpointer)
	if before == "" {
		t.Fatal("PostgreSQL has no checkpointer")
	}
	assertNoCrash := func(cause string) {
		t.Helper()
		if now := shell(checkpointer); now != before {
			t.Fatalf("checkpointer after %s = %q, want %q; log:\n%s", cause, now, before, n.engine.Tail(t.Context(), id, 20))
		}
	}

	t.Log("other modules are deployed while checks run")
	n.closeHost() // it has only run one pass, and so leaves a check to finish by itself
	eventually(t, "the first host's checks have ended", func() bool { return count("start") == count("end") })
	n.waits.Poll /= 50
	stopHost := n.runHost()
	defer stopHost()
	check(t, host.WaitRunning(t.Context(), n.layout))
	var others [2]schema.Resource
	for i := range others {
		others[i] = n.appContainer("other"+strconv.Itoa(i)+"/app", "idle")
	}
	for round := range 50 {
		eventually(t, "a check is in progress", func() bool { return shell("tail -n 1 /checks") == "start" })
		others[round%2].Env = map[string]string{"ROUND": strconv.Itoa(round)}
		next := bytes.NewReader(encodeJSON(t, n.nextDeclaration(db, others[0], others[1])))
		check(t, host.CallControlSocket(t.Context(), n.layout, "POST", "/apply", next, new(int64)))
	}
	started := count("start")
	eventually(t, "two more checks have started", func() bool { return count("start") >= started+2 })
	assertEqual(t, "a check starts before the previous one has ended", strings.Contains(shell("cat /checks"), "start\nstart"), false)
	assertNoCrash("the deploys")

	t.Log("the host stops during a check")
	shell("touch /slow")
	running := func(command string) bool { return shell("ps -o args | grep '^"+command+"'") != "" }
	eventually(t, "a check hangs", func() bool { return running("sleep 600") })
	stopHost()
	assertEqual(t, "the check runs after the host has stopped", running("sleep 600"), false)
	assertNoCrash("the host's stop")

	t.Log("a check times out")
	n.openHost()
	db.Health.Timeout = 1
	n.apply(db)
	assertContains(t, "status", n.resourceStatus(db.ID).Message, context.DeadlineExceeded.Error())
	assertEqual(t, "the check runs after its timeout", running("sleep 600"), false)
	assertNoCrash("a check's timeout")

	t.Log("an exec is interrupted")
	for _, terminal := range []string{"", "vt220"} {
		ctx, interrupt := context.WithCancel(t.Context())
		ended := make(chan error, 1)
		go func() {
			_, err := n.engine.RunProcess(ctx, id, engine.Process{
				Command: []string{"sh", "-c", `psql -U postgres -c "SELECT pg_sleep(600)" | gzip >/out.gz; touch /next`},
				Stdout:  io.Discard, Stderr: io.Discard, Terminal: terminal,
			})
			ended <- err
		}()
		eventually(t, "the query runs", func() bool { return running("psql") })
		interrupt()
		if err := <-ended; !errors.Is(err, context.Canceled) {
			t.Errorf("terminal %q: error = %v, want %v", terminal, err, context.Canceled)
		}
		assertEqual(t, "the query runs after the interruption", running("psql"), false)
		assertEqual(t, "result of the next command", shell("ls /next"), "")
		assertNoCrash("an interrupted exec")
	}
}

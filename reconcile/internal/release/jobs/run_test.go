package jobs

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/extension"
)

func TestRunOnLostNodeIsUnknownUntilTheNodeReports(t *testing.T) {
	m := newMesh(t)
	m.startReleaseJob()
	m.report(0, api.JobRunning)
	m.restartAt("01-01 00:15")
	m.wantRuns("01-01 00:00 n1 running")
	m.Advance(3 * time.Minute)
	m.send("n2", command.JobStatus{Run: m.runs()[0].ID, State: api.JobFailed})
	m.wantRuns("01-01 00:00 n1 unknown")

	for _, state := range []string{api.JobSucceeded, api.JobRunning, api.JobFailed} {
		m.report(0, state)
		m.wantRuns("01-01 00:00 n1 succeeded")
	}
	m.wantStartCommands(1)
}

func TestRunEndsWithoutAReport(t *testing.T) {
	m := newMesh(t)
	for i, c := range []struct {
		event       string
		cancel      bool
		wait        time.Duration
		state, text string
	}{
		{``, false, 6 * time.Minute, api.JobFailed, "not connected"},
		{``, true, 0, api.JobCancelled, "cancelled by"},
		{`UPDATE mesh.commands SET state = 'succeeded'`, true, 3 * time.Minute, api.JobUnknown, "did not report"},
		{`UPDATE mesh.commands SET state = 'failed', message = 'no engine'`, false, time.Minute, api.JobFailed, "no engine"},
		{`DELETE FROM mesh.nodes`, false, time.Minute, api.JobUnknown, "was removed"},
	} {
		m.startReleaseJob()
		m.exec(c.event)
		if c.cancel {
			_, err := api.JobCancel.Do(t.Context(), m, api.JobRunRef{Module: "shop", Job: "report"})
			m.check(err)
		}
		m.Advance(c.wait)
		if run := m.runs()[i]; run.State != c.state || !strings.Contains(run.Message, c.text) {
			t.Fatalf("run = %s (%s), want %s (%s)", run.State, run.Message, c.state, c.text)
		}
	}
}

func TestLogResumesAtAnOffset(t *testing.T) {
	m := newMesh(t)
	m.startReleaseJob()
	id := m.runs()[0].ID
	m.send("n1", command.JobStatus{Run: id, State: api.JobRunning, Log: "two\nthree\n", Dropped: 4})
	m.send("n1", command.JobStatus{Run: id, State: api.JobRunning, Log: "one\n"}) // overtaken
	m.report(0, api.JobUnknown)
	for from, want := range map[int64]string{0: "two\nthree\n", 8: "three\n", 14: ""} {
		out, err := api.JobLog.Do(t.Context(), m, api.JobLogIn{Module: "shop", ID: id, From: from})
		if out.Text != want || out.Next != 14 || out.Cut != (from == 0) {
			t.Errorf("log from %d = %+v, %v, want %q", from, out, err, want)
		}
	}
	if _, err := api.JobLog.Do(t.Context(), m, api.JobLogIn{Module: "other", ID: id}); err == nil {
		t.Error("the log is readable through another module's name")
	}
}

func TestRestoreEndsActiveRunsAndPruneDeletesOldOnes(t *testing.T) {
	m := newMesh(t)
	m.startReleaseJob()
	if references, err := listReferences(t.Context(), nil, m.Store); len(references) != 1 {
		t.Errorf("references = %v, %v, want the job's image", references, err)
	}
	m.inTx(func(ctx context.Context, c *extension.Context, tx pgx.Tx) error {
		return abandonRuns(ctx, c, tx, extension.Restore{})
	})
	prune := func(ctx context.Context, c *extension.Context, tx pgx.Tx) error {
		_, err := pruneRuns(ctx, c, tx, extension.PruneLimits{Batch: 10})
		return err
	}
	m.inTx(prune)
	m.wantRuns("01-01 00:00 n1 unknown")
	m.restartAt("05-01 00:00")
	m.inTx(prune)
	m.wantRuns()
}

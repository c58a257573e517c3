package appbackup

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/schema"
)

// wantScheduledTrial lets time pass, and compares the outcome of the trial that then starts. want is "" for none.
func (m *mesh) wantScheduledTrial(after time.Duration, want string) {
	m.t.Helper()
	m.skip(after)
	m.settle()
	since, got := m.Now(), ""
	m.inTx(func(ctx context.Context, tx pgx.Tx) error { return storeBackups(ctx, tx, api.MeshBackups, nil) }) // its trial would take the turn
	m.runDue(workTrials)
	m.settle()
	trials, err := queryRuns(m.t.Context(), m.Store, `WHERE kind = $1 AND started_at >= $2`, api.RunTrial, since)
	m.check(err)
	for _, r := range trials {
		got += r.status().DescribeState()
	}
	if got != want {
		m.t.Fatalf("trial after %s = %q, want %q", after, got, want)
	}
}

func (m *mesh) wantTrialReported(state string, checks ...string) {
	m.t.Helper()
	findings, err := selfCheck(m.t.Context(), m.Context())
	m.check(err)
	var got []string
	for _, f := range findings {
		got = append(got, f.Check)
	}
	modules := do(m, api.BackupStatusShow, api.None{}).Modules
	trial := modules[slices.IndexFunc(modules, func(b api.ModuleBackups) bool { return b.Module == "shop" })].LastTrial
	if trial == nil || trial.DescribeState() != state || !slices.Equal(got, checks) {
		m.t.Errorf("last trial = %+v with the findings %q, want %s with %q", trial, got, state, checks)
	}
}

func TestTrialIsWeeklyAndRetriedWithinADay(t *testing.T) {
	const day = 24 * time.Hour
	m := newMesh(t)
	wantError(m, api.BackupTrial, api.ModuleRef{Module: "shop"}, "has no backup")
	m.backUp()
	m.hosts["n1"].trial = command.TrialOut{Skipped: []string{"no room"}}
	m.wantScheduledTrial(2*time.Hour, "skipped")
	m.wantTrialReported("skipped", "backup.untried")
	m.wantScheduledTrial(time.Hour, "")

	m.hosts["n2"].trial = command.TrialOut{Failed: []string{"damaged"}}
	m.wantScheduledTrial(day-2*time.Hour, api.RunFailed)
	m.hosts["n1"].trial, m.hosts["n2"].trial, m.broken = command.TrialOut{}, command.TrialOut{}, "n2 restore.trial"
	m.wantScheduledTrial(day, "skipped")
	m.wantTrialReported(api.RunFailed, "backup.unrestorable")

	m.wantScheduledTrial(day, api.RunSucceeded)
	m.wantTrialReported(api.RunSucceeded)
	m.wantScheduledTrial(6*day, "")
	m.wantScheduledTrial(day, api.RunSucceeded)
}

func TestTrialDisturbsNothingAndYieldsToARestore(t *testing.T) {
	m, shop := newMesh(t), api.ModuleRef{Module: "shop"}
	m.backUp()
	m.wantRun(do(m, api.BackupTrial, shop), "", "n2 restore.trial, n1 restore.trial")
	trial := do(m, api.BackupTrial, shop)
	m.runController()
	m.wantEnd(do(m, api.BackupRestore, restoreOf("")), api.RunSucceeded)
	if trial = m.show(trial); !trial.Skipped {
		t.Errorf("interrupted trial = %+v, want it skipped", trial)
	}
	m.hosts["n1"].live = api.LiveNoSpace
	m.finish(do(m, api.BackupStart, api.BackupModuleIn{Module: "shop"}).Runs[0])
	m.wantEnd(do(m, api.BackupTrial, shop), api.RunFailed, "inconsistent")
	m.hosts["n1"].old = true
	m.hosts["n1"].report()
	m.wantEnd(do(m, api.BackupTrial, shop), api.RunFailed, "mesh-host on n1 is from an earlier release")
}

func TestRestoreOfAStoppedModuleCanBeUndone(t *testing.T) {
	m := newMesh(t)
	m.backUp()
	m.serving = true
	m.tick()
	m.serving = false
	m.exec(`INSERT INTO mesh.stopped_modules (module) VALUES ('shop')`)
	wrong := m.wantEnd(do(m, api.BackupRestore, restoreOf("")), api.RunSucceeded, "shop is stopped")
	m.wantEnd(do(m, api.BackupRestore, restoreOf(wrong.RestorePoint)), api.RunSucceeded)
	if lost := m.lostWrites("shop", func(int) bool { return false }); len(lost) > 0 || len(m.writes) == 0 {
		t.Errorf("lost %q of %d writes, want none of some", lost, len(m.writes))
	}
}

func TestTrialOfTheMeshFailsWithoutAnyOnePart(t *testing.T) {
	m := newEmptyMesh(t)
	m.record(schema.Manifest{Module: "catalogue", Resources: []schema.Resource{{ID: "server", Type: schema.TypeContainer, Image: "catalogue"}}})
	m.assignAndDeploy(api.AssignIn{Module: "catalogue"}, "n1")
	backUp := func() { m.finish(do(m, api.BackupStart, api.BackupModuleIn{Module: api.MeshBackups}).Runs[0]) }
	backUp()
	m.skip(2 * time.Hour)
	m.runDue(workTrials)
	m.settle()
	if got, want := len(m.commands[command.RestoreTrial.Name].Parts), 4; got != want {
		t.Errorf("the scheduled trial has read %d parts, want %d", got, want)
	}
	m.wantFindings()
	for _, part := range m.stored[api.MeshBackups][0].Parts {
		m.missing = part.Name
		backUp()
		lacks := "the backup lacks the " + part.String()
		trial := m.wantEnd(do(m, api.BackupTrial, api.ModuleRef{Module: api.MeshBackups}), api.RunFailed, lacks)
		m.wantFindings("backup.unrestorable: the trial restore of backup " + trial.Backup + " of the mesh failed: " + lacks)
		var event string
		m.check(m.Store.QueryRow(t.Context(), `SELECT type FROM mesh.outbox WHERE data->>'run' = $1`, trial.ID).Scan(&event))
		if event != "backup.failed" {
			t.Errorf("event without the %s = %s, want backup.failed", part, event)
		}
	}
}

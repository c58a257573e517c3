package appbackup

import (
	"errors"
	"testing"
	"time"

	"github.com/mesh-control/mesh/reconcile/api"
)

// wantBackupsAfter lets time pass, and compares the number of each module's backups.
func (m *mesh) wantBackupsAfter(d time.Duration, want string) {
	m.t.Helper()
	m.skip(d)
	if got := m.finishAll(); got != want {
		m.t.Fatalf("backups at %s = %s, want %s", m.Now().Format(time.DateTime), got, want)
	}
}

// untilNextBackup returns the time until just after the schedule's next turn.
func (m *mesh) untilNextBackup() time.Duration {
	return do(m, api.BackupStatusShow, api.None{}).Next.Sub(m.Now()) + 30*time.Second
}

func TestNewTargetBacksUpAtOnceAndThenHourly(t *testing.T) {
	m := newMesh(t)
	do(m, api.BackupTargetRemove, api.None{})
	m.finish(do(m, api.BackupTargetSet, target))
	m.wantBackupsAfter(time.Minute, "_mesh=1 shop=1")
	m.wantBackupsAfter(m.untilNextBackup(), "_mesh=1 shop=2")

	m.record(application("shop", "2", withVolume))
	m.release(api.ReleaseIn{Module: "shop"})
	m.follow(time.Minute, "_mesh=2 shop=2")
	m.wantBackupsAfter(m.untilNextBackup(), "_mesh=2 shop=3")
	m.wantBackupsAfter(22*time.Hour, "_mesh=2 shop=4")
	m.wantBackupsAfter(m.untilNextBackup(), "_mesh=3 shop=5")
	m.wantFindings()

	do(m, api.BackupTargetRemove, api.None{})
	m.finish(do(m, api.BackupTargetSet, target)) // it has backups, which the operator may have come to restore
	m.wantBackupsAfter(time.Minute, "_mesh=3 shop=0")
}

func TestBackupsResumeAfterTheTargetWasDown(t *testing.T) {
	m := newMesh(t)
	m.targetDown = true
	m.wantBackupsAfter(m.untilNextBackup(), "_mesh=0 shop=0")
	for range 18 {
		m.wantBackupsAfter(10*time.Minute, "_mesh=0 shop=0")
	}
	attempts, err := queryRuns(t.Context(), m.Store, `WHERE module = 'shop' AND kind = $1`, api.RunBackup)
	m.check(err)
	if len(attempts) != 6 { // after 0, 5, 10, 20, 40 and 60 minutes
		t.Errorf("attempts in three hours = %d, want 6", len(attempts))
	}
	m.targetDown = false
	m.wantBackupsAfter(maxRetryDelay, "_mesh=1 shop=1")
	m.wantFindings()
	m.wantBackupsAfter(maxRetryDelay, "_mesh=1 shop=1")
}

func TestScheduledBackupFollowsTheRunThatItMet(t *testing.T) {
	for name, start := range map[string]func(*mesh) api.BackupRun{
		"restore": func(m *mesh) api.BackupRun { return do(m, api.BackupRestore, restoreOf("")) },
		"trial":   func(m *mesh) api.BackupRun { return do(m, api.BackupTrial, api.ModuleRef{Module: "shop"}) },
	} {
		t.Run(name, func(t *testing.T) {
			m := newMesh(t)
			m.backUp()
			run := start(m)
			m.skip(m.untilNextBackup())
			m.wantEnd(run, api.RunSucceeded)
			m.wantBackupsAfter(time.Minute, "_mesh=1 shop=2")
		})
	}
}

func TestScheduledBackupTellsClientsToWaitAndCanBeCancelled(t *testing.T) {
	m := newMesh(t)
	m.skip(m.untilNextBackup())
	for _, module := range []string{"shop", ""} {
		_, err := api.BackupStart.Do(t.Context(), m, api.BackupModuleIn{Module: module})
		if refusal, ok := errors.AsType[*api.Error](err); !ok || refusal.Reason != api.ReasonScheduledBackup {
			t.Errorf("backup of %q: error = %#v, want the reason %s", module, err, api.ReasonScheduledBackup)
		}
	}
	m.finish(do(m, api.BackupCancel, api.BackupModuleIn{Module: "shop"}))
	m.wantBackupsAfter(maxRetryDelay, "_mesh=1 shop=0")
}

func TestCostlyBackupsGoLessOften(t *testing.T) {
	for _, c := range []struct {
		name            string
		duration, pause time.Duration
		want            time.Duration
	}{
		{"quick", time.Minute, 50 * time.Millisecond, 10 * time.Minute},
		{"slow", 30 * time.Minute, 0, 5 * time.Hour},
		{"long pause", time.Minute, 8 * time.Second, 8 * time.Hour},
		{"at least daily", 5 * time.Hour, time.Minute, 24 * time.Hour},
	} {
		t.Run(c.name, func(t *testing.T) {
			last := &run{LongestPause: c.pause.Milliseconds()}
			last.Ended = last.Started.Add(c.duration)
			if got := backupInterval(last); got != c.want {
				t.Errorf("interval = %s, want %s", got, c.want)
			}
		})
	}
}

func TestScheduledBackupWaitsForTheUpgradeOfAHost(t *testing.T) {
	m := newMesh(t)
	m.hosts["n2"].old = true
	m.hosts["n2"].report()
	m.wantBackupsAfter(m.untilNextBackup(), "_mesh=1 shop=0")
	for range 3 {
		m.wantBackupsAfter(time.Hour, "_mesh=1 shop=0")
	}
	attempts, err := queryRuns(t.Context(), m.Store, `WHERE module = 'shop' AND kind = $1`, api.RunBackup)
	m.check(err)
	if len(attempts) != 0 {
		t.Errorf("attempts = %d, want none", len(attempts))
	}
	m.hosts["n2"].old = false
	m.hosts["n2"].report()
	m.wantBackupsAfter(2*resumeDelay, "_mesh=1 shop=1")
}

package appbackup

import (
	"context"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/schema"
)

func TestHostLearnsThatAPointPrecedesAReleaseJob(t *testing.T) {
	m := newReplicatedMesh(t)
	m.record(application("shop", "2", withJobs))
	m.release(api.ReleaseIn{Module: "shop"})
	if save := m.commands[command.BackupSave.Name]; !save.Routine || !save.BeforeJob {
		t.Errorf("routine = %t and before a job = %t, want both", save.Routine, save.BeforeJob)
	}
}

// wantExpiry writes a backup, and compares the rules that its host is to apply.
func (m *mesh) wantExpiry(module string, last, hours int) {
	m.t.Helper()
	m.finish(do(m, api.BackupStart, api.BackupModuleIn{Module: module}).Runs[0])
	if got := m.commands[command.BackupExpire.Name]; got.Keep.Last != last || got.KeepHours != hours {
		m.t.Errorf("%s keeps the last %d and %d hours, want %d and %d", module, got.Keep.Last, got.KeepHours, last, hours)
	}
}

func TestRecentBackupsOfAModuleAreKept(t *testing.T) {
	m := newMesh(t)
	m.wantExpiry("shop", 3, 48)
	m.wantExpiry(api.MeshBackups, 3, 0)

	do(m, api.BackupPolicySet, api.BackupPolicy{Keep: api.BackupRetention{Last: 1}}) // as an earlier CLI sends it
	m.wantExpiry("shop", 1, 48)
	m.exec(`UPDATE mesh.backup_settings SET policy = policy - 'keepHours'`) // as an earlier controller has stored it
	m.wantExpiry("shop", 1, 0)

	wantError(m, api.BackupPolicySet, api.BackupPolicy{Keep: api.BackupRetention{Last: 1}, KeepHours: new(-1)}, "0 to 1000 hours")
	do(m, api.BackupPolicySet, api.BackupPolicy{Keep: api.BackupRetention{Last: 1}, KeepHours: new(2)})
	m.skip(3 * time.Hour)
	m.wantExpiry("shop", 1, 2)
}

func TestRestoreAndRemovalKeepTheDatabaseUntilTheirPointsExpire(t *testing.T) {
	m := newRemovableMesh(t)
	m.backUp()
	m.wantSuccess(do(m, api.BackupRestore, restoreOf(""))) // this provider is too old

	provider := postgres()
	provider.Resources[0].Env = map[string]string{"MESH_GRANT_WISHES": schema.WishDatabases}
	m.record(provider)
	m.release(api.ReleaseIn{Module: "postgres"})
	withoutPoint := restoreOf("")
	withoutPoint.NoBackup = true
	m.wantSuccess(do(m, api.BackupRestore, withoutPoint))
	m.wantSuccess(do(m, api.BackupRestore, restoreOf("")))
	m.finishOperation(do(m, api.OperationRemove, removeWithData), api.OperationSucceeded)
	if want := []string{"n2 restore.commit", "n2 backup.save"}; !slices.Equal(m.keeping, want) {
		t.Errorf("commands that keep a database = %q, want %q", m.keeping, want)
	}

	for _, step := range []struct {
		after time.Duration
		want  bool
	}{{command.RestorePointLifetime, true}, {7 * time.Hour, false}} {
		m.skip(step.after)
		m.inTx(func(ctx context.Context, tx pgx.Tx) error { return expirePoints(ctx, m.Context(), tx) })
		m.tick()
		isPoint := func(point string) bool { return point != "" }
		if got := slices.ContainsFunc(slices.Collect(maps.Values(m.hosts["n2"].points)), isPoint); got != step.want {
			t.Errorf("at %s, n2 has restore points = %t, want %t", m.Now(), got, step.want)
		}
	}
}

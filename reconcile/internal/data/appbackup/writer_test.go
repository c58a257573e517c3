package appbackup

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/protocol/backupstore"
	"github.com/mesh-control/mesh/reconcile/api"
)

var shopBackups = api.BackupModuleIn{Module: "shop"}

func (m *mesh) wantWriter(want int) {
	m.t.Helper()
	if got := m.sharedWriterRecords().writers[target.Target.Location].Current().Number; got != want {
		m.t.Fatalf("writer = %d, want %d", got, want)
	}
}

// recoverElsewhere lets another mesh take the target.
func (m *mesh) recoverElsewhere() {
	writers := m.sharedWriterRecords().writers
	next, _ := writers[target.Target.Location].Next(backupstore.Claim{Mesh: "other", Epoch: 2, Time: m.Now()})
	writers[target.Target.Location] = append(writers[target.Target.Location], next)
}

func TestRestoredMeshBecomesALaterWriter(t *testing.T) {
	for name, takeTarget := range map[string]func(*mesh){
		"by setting the target": func(m *mesh) { m.wantSuccess(do(m, api.BackupTargetSet, target)) },
		"by a scan":             func(m *mesh) { m.wantSuccess(do(m, api.BackupScan, shopBackups)) },
		"by its schedule": func(m *mesh) {
			do(m, api.BackupPolicySet, nightly)
			m.skip(m.untilNextBackup())
			m.finishAll()
		},
	} {
		t.Run(name, func(t *testing.T) {
			m := newMesh(t)
			m.backUp()
			m.wantWriter(0)
			restore := m.backUpMesh()
			for number := 1; number <= 2; number++ { // both recoveries start from the same backup
				restore()
				m.recordEpoch()
				m.tick()
				takeTarget(m)
				m.wantWriter(number)
			}
			m.wantSuccess(do(m, api.BackupTargetSet, target))
			m.wantSuccess(do(m, api.BackupStart, shopBackups).Runs[0])
			m.wantWriter(2)
			if stale := do(m, api.BackupList, shopBackups).Stale; len(stale) > 0 {
				t.Errorf("stale backups = %+v, want none", stale)
			}
		})
	}
}

func TestReplacedMeshWritesRestorePointsUntilItTakesTheTargetBack(t *testing.T) {
	m := newMesh(t)
	m.backUp()
	m.recoverElsewhere()
	m.wantBackupsAfter(m.untilNextBackup(), "_mesh=0 shop=1")
	m.wantNotLogged("backup.record")
	m.wantFix("backup.replaced", "has been replaced", "if a recovery has replaced it, turn it off")
	if status := do(m, api.BackupStatusShow, api.None{}); status.ReplacedBy == nil || !status.Next.IsZero() {
		t.Errorf("status = %+v, want a replacement and no next backup", status)
	}
	wantError(m, api.BackupStart, shopBackups, "has been replaced")
	wantError(m, api.BackupStart, api.BackupModuleIn{}, "has been replaced")
	wantError(m, api.BackupMove, api.MoveIn{Module: "shop", To: "n4"}, "has been replaced")

	m.log = nil
	m.wantBackupsAfter(24*time.Hour, "_mesh=0 shop=1")
	m.wantNotLogged("backup.record", "backup.expire", "stop shop")
	if points := do(m, api.BackupList, shopBackups).Points; len(points) == 0 || points[0].Reason != "in place of a scheduled backup" {
		t.Errorf("points = %+v, want one of the schedule", points)
	}

	m.wantSuccess(do(m, api.BackupTargetSet, target))
	m.wantWriter(2)
	m.wantBackupsAfter(time.Minute, "_mesh=1 shop=2")
	m.wantFindings()
}

func TestReplacementStopsABackupInProgress(t *testing.T) {
	for name, c := range map[string]struct {
		after   string
		backups int
	}{
		"before the record": {"n1 backup.save", 1},
		"before the expiry": {"n2 backup.record", 2},
	} {
		t.Run(name, func(t *testing.T) {
			m := newMesh(t)
			m.backUp()
			run := do(m, api.BackupStart, shopBackups).Runs[0]
			m.untilLogged(c.after)
			m.recoverElsewhere()
			m.keep = api.BackupRetention{}
			if run = m.finish(run); run.State != api.RunFailed || !strings.Contains(run.Message, "has been replaced") {
				t.Errorf("the run %s with %q, want a failure for the replacement", run.State, run.Message)
			}
			if got := len(do(m, api.BackupList, shopBackups).Backups); got != c.backups || m.keep.Last != 0 {
				t.Errorf("%d backups after an expiry with %+v, want %d and no expiry", got, m.keep, c.backups)
			}
		})
	}
}

func TestMeshRestoredFromAReplacedOneIsNotReplaced(t *testing.T) {
	m := newMesh(t)
	m.recoverElsewhere()
	m.wantSuccess(do(m, api.BackupScan, shopBackups))
	wantError(m, api.BackupStart, shopBackups, "has been replaced")
	m.backUpMesh()()
	m.recordEpoch()
	m.tick()
	m.wantSuccess(do(m, api.BackupStart, shopBackups).Runs[0])
	m.wantWriter(2)
}

func TestStaleBackupIsRestoredOnlyByItsID(t *testing.T) {
	m := newMesh(t)
	m.backUp()
	valid := m.stored["shop"][0]
	m.backUpMesh()()
	m.recordEpoch()
	m.wantSuccess(do(m, api.BackupTargetSet, target))
	stale := m.backUpOnOldServer("shop")
	m.wantSuccess(do(m, api.BackupScan, shopBackups))

	listed := do(m, api.BackupList, shopBackups)
	if len(listed.Backups) != 1 || len(listed.Stale) != 1 || listed.Stale[0].ID != stale {
		t.Fatalf("list = %+v, want one backup, and %s as stale", listed, stale)
	}
	modules := do(m, api.BackupStatusShow, api.None{}).Modules
	shop := modules[slices.IndexFunc(modules, func(m api.ModuleBackups) bool { return m.Module == "shop" })]
	if shop.Count != 1 || !shop.Newest.Equal(valid.Time) {
		t.Errorf("status = %+v, want one backup, of %s", shop, valid.Time)
	}
	if plan := do(m, api.BackupRestore, api.RestoreIn{Module: "shop", DryRun: true}); plan.Backup != valid.ID {
		t.Errorf("default backup = %s, want %s", plan.Backup, valid.ID)
	}
	plan := do(m, api.BackupRestore, api.RestoreIn{Module: "shop", Backup: stale, DryRun: true})
	if plan.Backup != stale || !strings.Contains(plan.Message, "is stale") {
		t.Errorf("plan = %+v, want %s with a warning", plan, stale)
	}
}

func TestRecoverySkipsAStaleBackup(t *testing.T) {
	m := newEmptyMesh(t)
	m.record(application("shop", "1", withVolume))
	m.assignAndDeploy(api.AssignIn{Module: "shop"}, "n2")
	m.wantSuccess(do(m, api.BackupStart, shopBackups).Runs[0])
	lose := m.backUpForRecovery("shop")
	lose("n2")
	m.recordEpoch()
	m.wantSuccess(do(m, api.BackupTargetSet, target))
	m.backUpOnOldServer("shop") // it lacks every write
	do(m, api.BackupRestore, recoverLost("n2"))
	m.wantRecovery(api.RunSucceeded)
	m.serving = true
	m.wantNoLostWrites()
}

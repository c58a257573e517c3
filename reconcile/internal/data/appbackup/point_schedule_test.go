package appbackup

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
)

const allOfShop = "database shop of n2, volume files of n1"

func newMeshWithoutTarget(t *testing.T) *mesh {
	m := newMesh(t)
	do(m, api.BackupTargetRemove, api.None{})
	m.skip(pointCheckInterval)
	return m
}

// passAnHour lets the schedule find the modules that are due, and finishes their runs.
func (m *mesh) passAnHour() {
	m.skip(pointCheckInterval)
	m.skip(scheduleLead)
	m.settle()
}

func TestScheduleWritesHourlyPointsWithoutATarget(t *testing.T) {
	m := newMeshWithoutTarget(t)
	m.serving = true
	m.skip(30 * time.Minute)
	m.serving = false
	m.wantPoints()
	m.skip(30 * time.Minute)
	m.settle()
	first := m.wantPoints(allOfShop)[0]
	if save := m.commands[command.BackupSave.Name]; !save.Periodic || save.Routine || save.MaxFileBytes != maxQuickFileBytes {
		t.Errorf("save = %+v, want a periodic one with the limit %d", save, int64(maxQuickFileBytes))
	}
	saved := slices.Clone(m.hosts["n2"].data["database shop"])

	m.hosts["n2"].data["database shop"] = []int{}
	m.passAnHour()
	newest := m.wantPoints(allOfShop, allOfShop)[0]
	_, err := api.BackupRestore.Do(t.Context(), m, restoreOf(""))
	refusal, _ := errors.AsType[*api.Error](err)
	if want := ": mesh backup restore shop " + newest.ID; refusal == nil || !strings.HasSuffix(refusal.Remedy, want) {
		t.Errorf("error = %#v, want a remedy with %q", err, want)
	}
	m.wantEnd(do(m, api.BackupRestore, restoreOf(first.ID)), api.RunSucceeded)
	if got := m.hosts["n2"].data["database shop"]; len(got) == 0 || !slices.Equal(got, saved) {
		t.Errorf("rows = %v, want %v", got, saved)
	}

	m.hosts["n1"].evicted = []string{first.ID}
	m.passAnHour()
	if slices.ContainsFunc(m.wantPoints(allOfShop, allOfShop, allOfShop), func(p storedPoint) bool { return p.ID == first.ID }) {
		t.Errorf("the evicted point %s is listed, want it gone", first.ID)
	}
}

func TestScheduledPointsEndWithAnExemptionOrATarget(t *testing.T) {
	m := newMeshWithoutTarget(t)
	do(m, api.BackupPolicySet, api.BackupPolicy{Keep: api.BackupRetention{Last: 1}, Exclude: []string{"shop"}})
	m.passAnHour()
	m.wantPoints()

	do(m, api.BackupPolicySet, api.BackupPolicy{Keep: api.BackupRetention{Last: 1}})
	m.skip(pointCheckInterval)
	m.stored[api.MeshBackups] = []api.DataBackup{{ID: "earlier"}} // the operator may have come to restore it
	m.finish(do(m, api.BackupTargetSet, target))
	do(m, api.BackupPolicySet, nightly)
	m.log = nil
	m.passAnHour()
	m.wantLog("")
}

func TestScheduledPointSavesTheDatabaseWhileAReplicaIsUnreachable(t *testing.T) {
	m := newMeshWithoutTarget(t)
	m.setFault("n1", poweredOff)
	m.passAnHour()
	m.wantPoints("database shop of n2")
}

func TestFailedScheduledPointIsReportedAndRepeated(t *testing.T) {
	const none = "backup.none: the data of shop has no backup off its machine"
	m := newMeshWithoutTarget(t)
	m.broken = "n1 backup.save"
	m.passAnHour()
	m.wantPoints()
	m.wantFindings(none, "backup.failed: the last backup of shop failed: back up volume files to a restore point on n1: it is broken")
	m.skip(firstRetryDelay)
	m.settle()
	m.wantPoints(allOfShop)
	m.wantFindings(none)
}

func TestReleaseStopsAScheduledPoint(t *testing.T) {
	m := newMeshWithoutTarget(t)
	m.setFault("n2", frozen)
	m.skip(time.Hour)
	m.record(application("shop", "2", withVolume, withJobs))
	release := do(m, api.ReleaseStart, deployShop)
	m.wantWaiting(release, "the backup of shop to stop")
	m.setFault("n2", "")
	m.finishRelease(release)
	m.wantLog("n2 restore.commit, n2 backup.save, n1 shop/migrate, n1 start shop")
	m.skip(resumeDelay)
	m.settle()
	m.wantPoints(allOfShop, "database shop of n2")
}

func TestBackupWithoutATargetWritesAWholePoint(t *testing.T) {
	m := newMeshWithoutTarget(t)
	m.hosts["n1"].savedBytes = 1e11
	runs := do(m, api.BackupStart, api.BackupModuleIn{}).Runs
	if len(runs) != 1 {
		t.Fatalf("runs = %+v, want one of shop", runs)
	}
	if run := m.wantEnd(runs[0], api.RunSucceeded); run.RestorePoint != m.wantPoints(allOfShop)[0].ID {
		t.Errorf("restore point of the run = %q, want the listed one", run.RestorePoint)
	}
	wantError(m, api.BackupStart, api.BackupModuleIn{Module: api.MeshBackups}, "no backup target")

	delete(m.hosts["n1"].data, "volume shop/files")
	delete(m.hosts["n2"].data, "database shop")
	run := m.finish(do(m, api.BackupStart, api.BackupModuleIn{Module: "shop"}).Runs[0])
	if run.State != api.RunFailed || !strings.Contains(run.Message, "none of the module's data exists") {
		t.Errorf("the run without data %s with %q, want a failure", run.State, run.Message)
	}
}

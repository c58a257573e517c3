package appbackup

import (
	"maps"
	"testing"
	"time"

	"github.com/mesh-control/mesh/reconcile/api"
)

// noBackupYet returns the finding for a module before its first backup.
func noBackupYet(module string) string {
	return "backup.first: the data of " + module + " has no backup yet"
}

func TestNewDataIsBackedUpWithinFiveMinutes(t *testing.T) {
	m := newReplicatedMesh(t)
	m.wantFindings(noBackupYet("shop"))
	m.follow(4*time.Minute, "_mesh=0 shop=1")
	m.wantFindings()

	do(m, api.AssignmentRemove, api.UnassignIn{Module: "shop", Node: "n3"})
	m.record(application("shop", "2", withVolume))
	m.release(api.ReleaseIn{Module: "shop"})
	m.follow(4*time.Minute, "_mesh=0 shop=2")
	m.follow(4*time.Minute, "_mesh=0 shop=2")
}

func TestPartThatDoesNotExistIsNotNewAgain(t *testing.T) {
	m := newMesh(t)
	m.missing = "data"
	m.follow(8*time.Minute, "_mesh=0 shop=1")
}

func TestNewModuleDoesNotBuryTheBackupsThatTheTargetHasOfIt(t *testing.T) {
	m := newMesh(t)
	m.backUp()
	m.exec(`WITH lists AS (DELETE FROM mesh.backup_lists) DELETE FROM mesh.backup_runs`) // as in a new mesh at the same target
	m.follow(6*time.Minute, "_mesh=0 shop=1")
	m.wantNotLogged("backup.save")
}

func TestBackupOfEverythingLooksForDataInEveryModule(t *testing.T) {
	m := newEmptyMesh(t)
	for _, module := range []string{"shop", "site"} {
		m.record(application(module, "1", withoutDatabase))
	}
	m.assignAndDeploy(api.AssignIn{Module: "shop"}, "n1")
	m.assignAndDeploy(api.AssignIn{Module: "site"}, "n3")
	m.writeOutsideVolumes("n1", "/db")
	written := map[string]bool{}
	for _, run := range do(m, api.BackupStart, api.BackupModuleIn{}).Runs {
		if run = m.finish(run); run.State != api.RunSucceeded {
			t.Errorf("the backup of %s %s: %s", run.Module, run.State, run.Message)
		}
		written[run.Module] = run.Backup != ""
	}
	if want := map[string]bool{api.MeshBackups: true, "shop": true, "site": false}; !maps.Equal(written, want) {
		t.Errorf("written = %v, want %v", written, want)
	}
}

func TestBackupOfOneModuleLooksForItsData(t *testing.T) {
	m := newEmptyMesh(t)
	m.record(application("shop", "1", withoutDatabase))
	m.assignAndDeploy(api.AssignIn{Module: "shop"}, "n1")
	shop := api.BackupModuleIn{Module: "shop"}
	m.wantRun(do(m, api.BackupStart, shop).Runs[0], "shop has no deployed volume, data directory or database", "")
	m.wantFindings()

	m.writeOutsideVolumes("n1", "/db")
	m.wantSuccess(do(m, api.BackupStart, shop).Runs[0])
	if got := do(m, api.BackupList, shop).Backups; len(got) != 1 {
		t.Errorf("backups = %+v, want one", got)
	}
}

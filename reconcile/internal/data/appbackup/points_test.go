package appbackup

import (
	"slices"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
)

func restoreOf(backup string) api.RestoreIn {
	return api.RestoreIn{Module: "shop", Backup: backup}
}

func TestRestorePointUndoesARestoreWithoutATarget(t *testing.T) {
	m := newMesh(t)
	m.backUp()
	m.serving = true
	wrong := do(m, api.BackupRestore, restoreOf(""))
	m.untilLogged("n2 restore.swap")
	m.serving = false
	m.wantRun(wrong, "", `n2 restore.stage, n1 restore.stage, n1 backup.save, n1 stop shop, n3 stop worker, n2 backup.save, n1 backup.save,
		n2 restore.swap, n1 restore.swap, n1 start shop, n3 start worker, n2 restore.commit, n1 restore.commit`)
	if len(m.lostWrites("shop", func(int) bool { return false })) == 0 {
		t.Fatal("the restore has discarded no write, want some")
	}
	newest, undo := restoreOf(""), restoreOf(m.show(wrong).RestorePoint)
	newest.DryRun = true
	if got := do(m, api.BackupRestore, newest).Backup; got != wrong.Backup {
		t.Errorf("default backup = %s, want %s and not the restore point", got, wrong.Backup)
	}
	elsewhere := undo
	elsewhere.To = "n4"
	wantError(m, api.BackupRestore, elsewhere, "cannot be restored on n4")

	do(m, api.BackupTargetRemove, api.None{})
	m.wantEnd(do(m, api.BackupRestore, undo), api.RunSucceeded)
	m.serving = true
	m.wantNoLostWrites()
	points := do(m, api.BackupList, api.BackupModuleIn{Module: "shop"}).Points
	if len(points) != 2 || points[1].Reason != "before the restore of "+wrong.Backup {
		t.Errorf("restore points = %+v, want one for each restore", points)
	}
	m.skip(command.RestorePointLifetime)
	wantError(m, api.BackupRestore, undo, "no backup")
}

func TestRestoreReplacesNothingIfItsPointFails(t *testing.T) {
	m := newMesh(t)
	m.backUp()
	m.serving, m.broken = true, "n2 backup.save"
	if run := m.wantEnd(do(m, api.BackupRestore, restoreOf("")), api.RunFailed, "--no-backup"); run.RestorePoint != "" {
		t.Errorf("restore point = %s, want none", run.RestorePoint)
	}
	m.wantNoLostWrites()
}

func TestRestoreOnAnOutdatedHostChangesNothing(t *testing.T) {
	m := newMesh(t)
	m.backUp()
	m.hosts["n1"].old = true
	m.hosts["n1"].report()
	m.log = nil
	_, err := api.BackupRestore.Do(t.Context(), m, restoreOf(""))
	wantRemedy(t, err, "mesh deploy host --no-build")
	m.tick()
	m.wantLog("")
}

func TestRemovalNamesTheRestorePointsThatStay(t *testing.T) {
	m := newRemovableMesh(t)
	m.backUp()
	m.wantEnd(do(m, api.BackupRestore, restoreOf("")), api.RunSucceeded)
	kept := do(m, api.ModuleRemove, api.ModuleRemoveIn{Module: "shop", DryRun: true}).Kept
	if want := "its restore points until they expire; mesh backup ls shop lists them"; !slices.Contains(kept, want) {
		t.Errorf("kept = %q, want it to include %q", kept, want)
	}
}

package appbackup

import (
	"slices"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
)

var removeOldVolume = api.VolumeRemoveIn{Module: "shop", Name: "files", Node: "n3"}

// addOldVolume leaves a volume on n3 that has the name of the one which shop uses on n1.
func (m *mesh) addOldVolume() {
	m.hosts["n3"].data["volume shop/files"] = []int{-1}
	m.hosts["n3"].report()
}

func TestRemovalDeletesOnlyWhatItHasSaved(t *testing.T) {
	m := newRemovableMesh(t)
	do(m, api.BackupTargetRemove, api.None{})
	m.addOldVolume()
	m.broken = "n1 backup.save"
	if failure := m.finishOperation(do(m, api.OperationRemove, removeWithData), api.OperationFailed).Error; !strings.Contains(failure.Remedy, "--no-backup") {
		t.Errorf("error = %+v, want the way out", failure)
	}
	m.wantShopData("database shop", "volume shop/cache", "volume shop/files", "volume shop/files")
	m.wantPoints()

	op := m.finishOperation(do(m, api.OperationRemove, removeWithData), api.OperationSucceeded)
	m.wantShopData()
	point := m.wantPoints("database shop of n2, volume files of n1", "volume files of n3")[0]
	if want := "mesh backup restore shop " + point.ID; op.Removal.Undo != want {
		t.Errorf("command = %q, want %q", op.Removal.Undo, want)
	}
	if want := op.Removal.Undo + "-1"; !strings.Contains(strings.Join(op.Notes, "\n"), want) {
		t.Errorf("notes = %q, want %q for the volume on n3", op.Notes, want)
	}
	for _, part := range point.Parts {
		if got := len(m.snapshots[part.Snapshot]); got != len(m.writes) {
			t.Errorf("the point has %d writes to the %s, want %d", got, part, len(m.writes))
		}
	}

	wantError(m, api.BackupErase, api.BackupEraseIn{Module: "shop", Point: "other"}, "has no restore point other")
	do(m, api.BackupErase, api.BackupEraseIn{Module: "shop"})
	m.tick()
	m.wantPoints()
	for _, node := range nodeNames {
		if left := m.hosts[node].points; len(left) > 0 {
			t.Errorf("points on %s = %v, want none", node, left)
		}
	}
}

func TestDeletionOnAnOutdatedHostNeedsItsUpgrade(t *testing.T) {
	m := newRemovableMesh(t)
	m.hosts["n3"].old = true
	m.addOldVolume()
	_, err := api.VolumeRemoveWithBackup.Do(t.Context(), m, removeOldVolume)
	wantRemedy(t, err, "mesh deploy host --no-build")
	_, err = api.OperationRemove.Do(t.Context(), m, removeWithData)
	wantRemedy(t, err, "mesh deploy host --no-build")
	m.wantNoLostWrites()
}

func TestRemovedVolumeReturnsWithoutTouchingTheOneInUse(t *testing.T) {
	m := newRemovableMesh(t)
	m.addOldVolume()
	wantError(m, api.VolumeRemoveWithBackup, api.VolumeRemoveIn{Module: "shop", Name: "files", Node: "n1"}, "is in use")
	m.broken = "n3 backup.save"
	m.wantEnd(do(m, api.VolumeRemoveWithBackup, removeOldVolume), api.RunFailed, "--no-backup")
	m.wantLog("n3 backup.save")

	run := do(m, api.VolumeRemoveWithBackup, removeOldVolume)
	wantError(m, api.BackupErase, api.BackupEraseIn{Module: "shop"}, "during the deletion")
	m.wantRun(run, "", "n3 backup.save, n3 volume.remove")
	m.wantRun(do(m, api.BackupRestore, restoreOf(run.ID)), "", "n3 backup.save, n3 restore.stage, n3 restore.swap, n3 restore.commit")
	if got := m.hosts["n3"].data["volume shop/files"]; !slices.Equal(got, []int{-1}) {
		t.Errorf("files on n3 = %v, want the deleted one", got)
	}
	m.wantNoLostWrites()
}

func TestLongDroppedDatabaseReturns(t *testing.T) {
	m := newRemovableMesh(t)
	do(m, api.BackupTargetRemove, api.None{})
	wantError(m, api.DatabaseDropWithBackup, api.DatabaseDropIn{Module: "shop"}, "uses it")
	m.finishOperation(do(m, api.OperationRemove, api.RemoveIn{Module: "shop"}), api.OperationSucceeded)
	run := m.wantEnd(*do(m, api.DatabaseDropWithBackup, api.DatabaseDropIn{Module: "shop"}).Run, api.RunSucceeded)
	m.wantShopData("volume shop/cache", "volume shop/files")
	m.wantEnd(do(m, api.BackupRestore, restoreOf(run.RestorePoint)), api.RunSucceeded)
	m.wantNoLostWrites()
}

func TestLongModuleCanSwitchToADroppedSupersededDatabase(t *testing.T) {
	m := newRemovableMesh(t)
	m.wantEnd(do(m, api.BackupMove, moveDatabase), api.RunSucceeded)
	m.serving = false
	want := slices.Clone(m.hosts["n2"].data["database shop"])
	m.wantEnd(*do(m, api.DatabaseDropWithBackup, api.DatabaseDropIn{Module: "shop", Superseded: true}).Run, api.RunSucceeded)
	m.wantShopData("database shop", "volume shop/cache", "volume shop/files")
	point := m.wantPoints("database shop of n2")[0]
	undo := restoreOf(point.ID)
	_, undo.Provider, _ = strings.Cut(point.Undo, " --provider ")
	m.wantEnd(do(m, api.BackupRestore, undo), api.RunSucceeded)
	if got := m.hosts["n2"].data["database shop"]; !slices.Equal(got, want) {
		t.Errorf("rows on n2 = %v, want %v", got, want)
	}
}

package appdata

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/command"
)

func TestRestorePointNeedsNoTargetAndExpires(t *testing.T) {
	t.Parallel()
	testenv.RequireInstalled(t, "restic")
	n := newNode(t, "", volumePart("data"))
	n.in.Point = "point"
	n.write("/volumes/data/file", "saved")
	n.do(command.BackupSave)
	n.write("/volumes/data/file", "replaced")
	n.must(ExpirePoints(n.runner.StateDir, time.Now().Add(command.RestorePointLifetime)))
	n.do(command.RestoreStage, command.RestoreSwap, command.RestoreCommit)
	n.wantContent("/volumes/data/file", "saved")
	n.must(ExpirePoints(n.runner.StateDir, time.Now().Add(command.RestorePointLifetime+pointGrace)))
	n.assertFails(command.RestoreStage, "restore point point is not on n1")
	n.in.Point = "../other"
	n.assertFails(command.BackupSave, "invalid restore point")
}

func TestRestorePointLeavesNothingOnAFullDisk(t *testing.T) {
	n := newNode(t, "", volumePart("data"))
	n.in.Point, n.runner.StateDir = "point", testenv.SmallDisk(t)
	n.assertFails(command.BackupSave, "would fill the disk")
	if left, _ := os.ReadDir(filepath.Join(n.runner.StateDir, pointsDirectory)); len(left) > 0 {
		t.Errorf("restore points = %v, want none", left)
	}
}

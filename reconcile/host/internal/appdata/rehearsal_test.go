package appdata

import (
	"crypto/sha256"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/command"
)

// hashTree includes the times of the directories, which show a lock file that was removed again.
func (n *node) hashTree(dir string) map[string]string {
	tree := map[string]string{}
	n.must(filepath.Walk(dir, func(name string, info fs.FileInfo, err error) error {
		if err != nil {
			return err
		}
		content, _ := os.ReadFile(name) // a directory has none
		tree[name] = fmt.Sprintf("%s %x", info.ModTime(), sha256.Sum256(content))
		return nil
	}))
	return tree
}

func TestCommandsOfARehearsalLeaveTheTargetIdentical(t *testing.T) {
	t.Parallel()
	testenv.RequireInstalled(t, "restic")
	target := t.TempDir()
	n := newNode(t, target, volumePart("files"))
	n.write("/volumes/files/a", "saved")
	n.in.Time = time.Now()
	n.do(command.BackupPrepare)
	n.in.Claim = &command.BackupClaim{Mesh: "production", Force: true}
	n.do(command.BackupSave, command.BackupRecord)
	before := n.hashTree(target)

	n.in.Claim = nil
	n.write("/volumes/files/a", "other")
	n.do(command.BackupScan, command.RestoreStage, command.RestoreSwap, command.RestoreCommit, command.RestoreTrial)
	n.wantContent("/volumes/files/a", "saved")
	n.in.Point = "point"
	n.in.Parts = []command.BackupPart{volumePart("files")}
	n.do(command.BackupSave)
	if after := n.hashTree(target); !maps.Equal(after, before) {
		t.Errorf("the target = %v, want %v as before", after, before)
	}
}

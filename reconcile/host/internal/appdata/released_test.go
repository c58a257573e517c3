package appdata

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/protocol/backupfile"
	"github.com/mesh-control/mesh/internal/protocol/backupstore"
	"github.com/mesh-control/mesh/internal/test/released"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
)

func TestBackupOfEachReleaseRestores(t *testing.T) {
	t.Parallel()
	testenv.RequireInstalled(t, "restic")
	released.Each(t, 2, func(t *testing.T, data released.Data) {
		key, err := backupfile.ReadKeyFile(data.Path(released.KeyFile), nil)
		if err != nil {
			t.Fatal(err)
		}
		target := backupstore.Target{Location: data.Path(released.TargetDir)}
		store := backupstore.Open(target, "shop", backupstore.Password(key.TargetSecret(), "shop"), "")
		backups, err := store.List(t.Context())
		if err != nil || len(backups) != 1 {
			t.Fatalf("List = %+v, %v; want one backup", backups, err)
		}
		restored := map[string]string{}
		for _, part := range backups[0].Parts {
			dir := t.TempDir()
			if err := store.Restore(t.Context(), part.Snapshot, dir); err != nil {
				t.Fatal(err)
			}
			restored[part.Kind] += readAllFiles(t, dir)
		}
		if got := restored[api.PartVolume]; got != released.FileContent+"\n" {
			t.Errorf("files of the volume = %q, want %q", got, released.FileContent)
		}
		if !strings.Contains(restored[api.PartDatabase], "orders") {
			t.Error("the database's dump lacks the table orders")
		}
	})
}

func TestRestorePointOfEachReleaseRestores(t *testing.T) {
	t.Parallel()
	testenv.RequireInstalled(t, "restic")
	released.Each(t, 4, func(t *testing.T, data released.Data) {
		n := newNode(t, t.TempDir())
		n.runner.StateDir = data.Path("node/state")
		var listed api.DataBackups
		n.must(json.Unmarshal(data.Read(t, released.PointsFile), &listed))
		point := listed.Points[0]
		n.in.Module = "deleted"
		n.in.Point = point.ID
		for _, part := range point.Parts {
			if part.Kind == api.PartPath {
				n.in.Parts = append(n.in.Parts, command.BackupPart{BackupPart: part, Path: part.Name})
			}
		}

		n.do(command.RestoreStage, command.RestoreSwap, command.RestoreCommit)
		const want = "synced, and then written on the node\n" + released.FileContent
		if got := readAllFiles(t, n.Path("/var/lib/mesh/deleted")); !strings.Contains(got, want) {
			t.Errorf("restored files = %q, want %q in them", got, want)
		}
	})
}

func readAllFiles(t *testing.T, dir string) (text string) {
	t.Helper()
	err := filepath.WalkDir(dir, func(name string, entry os.DirEntry, err error) error {
		if err != nil || !entry.Type().IsRegular() {
			return err
		}
		content, err := os.ReadFile(name)
		text += string(content)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return text
}

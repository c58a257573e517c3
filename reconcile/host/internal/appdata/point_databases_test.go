package appdata

import (
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/command"
)

func sqliteFile(content string) string { return fmt.Sprintf("%-512s", "SQLite format 3\x00"+content) }

func TestPointHasTheDatabasesOfALargeVolume(t *testing.T) {
	t.Parallel()
	testenv.RequireInstalled(t, "restic")
	for name, pauseSeconds := range map[string]int{"paused": 1, "in place": 0} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			n := newNode(t, "", volumePart("data"))
			dir := n.Path("/volumes/data")
			databases := map[string]string{
				"app.db": sqliteFile("old"), "app.db-wal": "old", "users/anna": sqliteFile("old"),
				"pg/PG_VERSION": "17", "pg/base/1": "old", "pg/base/x.db": sqliteFile("old"),
			}
			saved := map[string]string{"video": strings.Repeat("v", 200_000), "users/photo": "old"}
			maps.Copy(saved, databases)
			n.setTree(dir, saved)
			n.in.Point = "point"
			n.in.MaxFileBytes = 100_000
			n.in.PauseSeconds = pauseSeconds
			n.pause = func(do func() error) error { return do() }
			n.do(command.BackupSave)
			if part := n.in.Parts[0]; !part.DatabasesOnly || part.Bytes > 2000 || len(n.leftOut) > 0 {
				t.Fatalf("saved %+v and left out %q, want only the databases", part, n.leftOut)
			}

			present := map[string]string{"app.db": "overwritten", "app.db-journal": "later", "pg/base/2": "later", "video": "later", "users/photo": "later"}
			restored := map[string]string{"video": "later", "users/photo": "later"}
			maps.Copy(restored, databases)
			n.setTree(dir, present)
			n.assertRestoreCycle(func() string { return n.describeTree(dir) }, fmt.Sprint(restored), fmt.Sprint(present))
		})
	}
}

func TestDatabasesAreRestoredWithoutRoomForACopyOfTheirVolume(t *testing.T) {
	t.Parallel()
	n := newNode(t, "", volumePart("data"))
	n.must(os.Mkdir(n.Path("/volumes"), 0o755))
	testenv.Disk(t, n.Path("/volumes"), "size=300m")
	video := strings.Repeat("v", 120<<20)
	n.setTree(n.Path("/volumes/data"), map[string]string{"app.db": sqliteFile("old"), "video": video})
	n.in.Point = "point"
	n.in.Parts[0].DatabasesOnly = true
	n.do(command.BackupSave)
	n.write("/volumes/data/app.db", "overwritten")
	n.do(command.RestoreStage, command.RestoreSwap, command.RestoreCommit)
	n.wantContent("/volumes/data/app.db", sqliteFile("old"))
	if got, err := os.ReadFile(n.Path("/volumes/data/video")); string(got) != video {
		t.Errorf("the video has %d bytes (%v), want %d", len(got), err, len(video))
	}
}

func TestListDatabasesNamesAVolumeThatIsOneDatabase(t *testing.T) {
	t.Parallel()
	n := newNode(t, "")
	n.setTree(n.Path("/server"), map[string]string{"A.db": sqliteFile(""), "PG_VERSION": "17", "base/1": ""})
	for _, root := range []string{"/server", "/server/A.db"} {
		got, err := listDatabases(t.Context(), n.Path(root))
		n.must(err)
		if want := []string{"."}; !slices.Equal(got, want) {
			t.Errorf("databases in %s = %q, want %q", root, got, want)
		}
	}
}

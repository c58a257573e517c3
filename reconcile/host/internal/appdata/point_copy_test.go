package appdata

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"testing"
	"testing/fstest"

	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/command"
)

// setTree replaces the files in dir.
func (n *node) setTree(dir string, contents map[string]string) {
	tree := fstest.MapFS{}
	for name, content := range contents {
		tree[name] = &fstest.MapFile{Data: []byte(content)}
	}
	n.must(os.RemoveAll(dir))
	n.must(os.CopyFS(dir, tree))
}

func (n *node) describeTree(dir string) string {
	contents := map[string]string{}
	n.must(fs.WalkDir(os.DirFS(dir), ".", func(name string, _ fs.DirEntry, walkErr error) error {
		if content, err := os.ReadFile(filepath.Join(dir, name)); err == nil {
			contents[name] = string(content)
		}
		return walkErr
	}))
	return fmt.Sprint(contents)
}

func TestUndoOfACopyReturnsOnlyTheReplacedFiles(t *testing.T) {
	t.Parallel()
	testenv.RequireInstalled(t, "restic")
	const sqlite = "SQLite format 3\x00"
	n := newNode(t, "", volumePart("files"))
	dir := n.Path("/volumes/files")
	read := func() string { return n.describeTree(dir) }
	saved := map[string]string{"logo": "old", "deleted/page": "old", "notes": "old", "removed": "old", "app.db": sqlite + "old"}
	n.setTree(dir, saved)
	n.in.Point = "point"
	n.do(command.BackupSave)
	n.must(LimitPoint(n.runner.StateDir, n.in.Module, n.in.Point, dir, []string{"logo", "deleted/page", "app.db"}))

	present := map[string]string{"logo": "copied", "notes": "later", "upload": "later", "app.db": sqlite + "copied", "app.db-wal": "later"}
	undone := map[string]string{"logo": "old", "deleted/page": "old", "notes": "later", "upload": "later", "app.db": sqlite + "old"}
	n.setTree(dir, present)
	n.assertRestoreCycle(read, fmt.Sprint(undone), fmt.Sprint(present))

	n.setTree(dir, nil)
	n.do(command.RestoreStage, command.RestoreSwap, command.RestoreCommit)
	if got, want := read(), fmt.Sprint(saved); got != want {
		t.Errorf("files of an emptied volume = %q, want %q", got, want)
	}
}

package dirsync

import (
	"maps"
	"os"
	"path/filepath"
	"testing"
)

func TestSyncReplacesItsEarlierFilesAfterARestore(t *testing.T) {
	t.Parallel()
	to := t.TempDir()
	sync := func(release tree) { must(t, Sync(writeTree(t, t.TempDir(), release), to)) }
	sync(tree{"code": "1", "settings": "1", "installer": "1"})
	current := tree{"code": "2", "settings": "2", "installer": "1", "new/page": "2"}
	sync(current)

	backup := writeTree(t, t.TempDir(), tree{"code": "1", "settings": "edited", "upload": "photo"})
	must(t, os.RemoveAll(to))
	must(t, os.Rename(backup, to))
	if !WasReplaced(to) {
		t.Error("WasReplaced after the restore = false, want true")
	}
	sync(current)
	if WasReplaced(to) {
		t.Error("WasReplaced after the sync = true, want false")
	}
	assertTree(t, to, tree{"code": "2", "settings": "edited", "new/page": "2", "upload": "photo"})
	current["code"] = "3"
	sync(current)
	assertTree(t, to, tree{"code": "3", "settings": "edited", "new/page": "2", "upload": "photo"})
}

func TestSyncKeepsAnEarlierContentThatTheContainerHasWritten(t *testing.T) {
	t.Parallel()
	to := t.TempDir()
	must(t, Sync(writeTree(t, t.TempDir(), tree{"mode": "off"}), to))
	second := writeTree(t, t.TempDir(), tree{"mode": "on"})
	must(t, Sync(second, to))
	writeTree(t, to, tree{"mode": "off"})
	must(t, Sync(second, to))
	assertTree(t, to, tree{"mode": "off"})
}

func TestRollbackKeepsAFileThatTheContainerHasChanged(t *testing.T) {
	t.Parallel()
	to := t.TempDir()
	first := writeTree(t, t.TempDir(), tree{"code": "1", "settings": "1"})
	must(t, Sync(first, to))
	must(t, Sync(writeTree(t, t.TempDir(), tree{"code": "2", "settings": "2"}), to))
	writeTree(t, to, tree{"settings": "edited"})

	must(t, Sync(first, to))
	assertTree(t, to, tree{"code": "1", "settings": "edited"})
	if err := Sync(writeTree(t, t.TempDir(), tree{"code": "3", "settings": "3"}), to); err == nil {
		t.Error("Sync of a new version = nil, want a conflict")
	}
}

func TestRollbackKeepsAFileThatTheContainerHasRecreated(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ first, second, written tree }{
		"removed by the later version": {first: tree{"settings": "1"}, written: tree{"settings": "own"}},
		"deleted by the container":     {first: tree{"settings": "1"}, second: tree{"settings": "2"}, written: tree{"settings": "own"}},
		"file for a removed directory": {first: tree{"cache/a/b": "1"}, written: tree{"cache": "own"}},
		"file for a changed directory": {first: tree{"cache/a/b": "1"}, second: tree{"cache/a/b": "2"}, written: tree{"cache": "own"}},
	} {
		t.Run(name, func(t *testing.T) {
			to := t.TempDir()
			sync := func(code string, others tree) {
				t.Helper()
				from := writeTree(t, t.TempDir(), tree{"code": code})
				must(t, Sync(writeTree(t, from, others), to))
			}
			sync("1", c.first)
			sync("2", c.second)
			sync("3", c.second)
			for file := range c.written {
				must(t, os.RemoveAll(filepath.Join(to, file)))
			}
			writeTree(t, to, c.written)

			sync("1", c.first)
			want := tree{"code": "1"}
			maps.Copy(want, c.written)
			assertTree(t, to, want)
		})
	}
}

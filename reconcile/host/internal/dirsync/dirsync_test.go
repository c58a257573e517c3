package dirsync

import (
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// tree maps paths to contents. "-> x" is a link to x.
type tree map[string]string

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func writeTree(t *testing.T, dir string, files tree) string {
	t.Helper()
	for name, content := range files {
		name = filepath.Join(dir, name)
		must(t, os.MkdirAll(filepath.Dir(name), 0o755))
		must(t, os.RemoveAll(name))
		if to, isLink := strings.CutPrefix(content, "-> "); isLink {
			must(t, os.Symlink(to, name))
		} else {
			must(t, os.WriteFile(name, []byte(content), 0o644))
		}
	}
	return dir
}

func assertTree(t *testing.T, dir string, want tree) {
	t.Helper()
	got := tree{}
	must(t, fs.WalkDir(os.DirFS(dir), ".", func(name string, _ fs.DirEntry, err error) error {
		if to, err := os.Readlink(filepath.Join(dir, name)); err == nil {
			got[name] = "-> " + to
		} else if content, err := os.ReadFile(filepath.Join(dir, name)); err == nil {
			got[name] = string(content)
		}
		return err
	}))
	if !maps.Equal(got, want) {
		t.Errorf("directory = %v, want %v", got, want)
	}
}

func TestSyncUpdatesAndRollsBackAroundTheContainersWrites(t *testing.T) {
	t.Parallel()
	first := tree{"code": "1", "db": "seed", "old/a": "1", "file": "1", "dir/a": "1", "link": "-> code"}
	second := tree{"code": "2", "db": "seed", "new/a": "2", "file/a": "2", "dir": "2", "link": "-> db"}
	written := tree{"db": "rows", "old/upload": "photo"}
	to := t.TempDir()
	must(t, Sync(writeTree(t, t.TempDir(), first), to))
	assertTree(t, to, first)
	writeTree(t, to, written)
	for _, release := range []tree{second, second, first} {
		must(t, Sync(writeTree(t, t.TempDir(), release), to))
		want := maps.Clone(release)
		maps.Copy(want, written)
		assertTree(t, to, want)
	}
	must(t, os.RemoveAll(to))
	must(t, Sync(writeTree(t, t.TempDir(), first), to))
	assertTree(t, to, first)
}

func TestSyncChangesNothingOnAConflict(t *testing.T) {
	t.Parallel()
	to := writeTree(t, t.TempDir(), tree{"db": "rows"})
	must(t, Sync(writeTree(t, t.TempDir(), tree{"code": "1", "db": "seed"}), to))
	err := Sync(writeTree(t, t.TempDir(), tree{"code": "2", "db": "new seed"}), to)
	if err == nil || !strings.Contains(err.Error(), "in the repository: db;") {
		t.Errorf("Sync = %v, want a conflict that names db", err)
	}
	assertTree(t, to, tree{"code": "1", "db": "rows"})
}

func TestSyncReversesAnInterruptedUpdate(t *testing.T) {
	t.Parallel()
	to, first := t.TempDir(), writeTree(t, t.TempDir(), tree{"a": "1", "z/a": "1"})
	must(t, Sync(first, to))
	writeTree(t, to, tree{"z/upload": "photo"})
	if err := Sync(writeTree(t, t.TempDir(), tree{"a": "2", "b": "2", "z": "2"}), to); err == nil {
		t.Fatal("Sync replaced a directory that holds the container's file")
	}
	must(t, Sync(first, to))
	assertTree(t, to, tree{"a": "1", "z/a": "1", "z/upload": "photo"})
}

func TestInterruptedFirstSyncStillKeepsExistingData(t *testing.T) {
	t.Parallel()
	to, from := writeTree(t, t.TempDir(), tree{"db": "rows", "z": "in the way"}), writeTree(t, t.TempDir(), tree{"db": "seed", "z/a": "1"})
	if err := Sync(from, to); err == nil {
		t.Fatal("Sync wrote below a file")
	}
	must(t, os.Remove(filepath.Join(to, "z")))
	must(t, Sync(from, to))
	assertTree(t, to, tree{"db": "rows", "z/a": "1"})
}

func TestSyncFollowsNoLinkOutOfTheDirectory(t *testing.T) {
	t.Parallel()
	to, outside := t.TempDir(), t.TempDir()
	must(t, Sync(writeTree(t, t.TempDir(), tree{"dir/a": "1"}), to))
	writeTree(t, to, tree{"dir": "-> " + outside})
	if err := Sync(writeTree(t, t.TempDir(), tree{"dir/a": "2"}), to); err == nil {
		t.Error("Sync succeeded, want an error")
	}
	assertTree(t, outside, tree{})
}

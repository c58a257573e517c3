package filecopy

import (
	"archive/tar"
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/files"
)

// tree maps names to contents. A content that starts with "->" is a symbolic link.
type tree map[string]string

const sqlite = "SQLite format 3\x00"

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func (tr tree) create(t testing.TB) *os.Root {
	root, err := os.OpenRoot(t.TempDir())
	must(t, err)
	t.Cleanup(func() { root.Close() })
	for name, content := range tr {
		must(t, root.MkdirAll(filepath.Dir(name), 0o755))
		if target, isLink := strings.CutPrefix(content, "->"); isLink {
			must(t, root.Symlink(target, name))
		} else {
			must(t, root.WriteFile(name, []byte(content), 0o644))
		}
	}
	return root
}

func (tr tree) stream(t testing.TB, at string) []byte {
	source, err := List(tr.create(t), at, at)
	must(t, err)
	var stream bytes.Buffer
	must(t, source.Send(&stream, nil))
	return stream.Bytes()
}

func wantTree(t testing.TB, root *os.Root, want tree) {
	t.Helper()
	got := tree{}
	must(t, filepath.WalkDir(root.Name(), func(path string, _ fs.DirEntry, err error) error {
		name := strings.TrimPrefix(path, root.Name()+"/")
		if target, err := os.Readlink(path); err == nil {
			got[name] = "->" + target
		} else if content, err := os.ReadFile(path); err == nil {
			got[name] = string(content)
		}
		return err
	}))
	if !maps.Equal(got, want) {
		t.Errorf("files = %q, want %q", got, want)
	}
}

func TestReceive(t *testing.T) {
	one, overwrite := tree{"a": "new"}, Destination{Overwrite: true}
	for name, c := range map[string]struct {
		source, before, after tree
		at, refusal           string
		to                    Destination
	}{
		"a directory is merged": {
			source: tree{"a": "", "d\xe9/b": "2", "link": "->/etc"}, before: tree{"to/c": "3"},
			after: tree{"to/a": "", "to/d\xe9/b": "2", "to/link": "->/etc", "to/c": "3"},
		},
		"a file is renamed":            {source: one, at: "a", after: tree{"to": "new"}},
		"a file goes into a directory": {source: one, at: "a", before: tree{"to/b": ""}, after: tree{"to/a": "new", "to/b": ""}},
		"a slash marks a directory":    {source: one, at: "a", to: Destination{Directory: true}, after: tree{"to/a": "new"}},
		"a conflict stops everything":  {source: tree{"a": "new", "b": "new"}, before: tree{"to/b": "old"}, refusal: "already has b"},
		"a link is replaced, and not followed": {
			source: one, to: overwrite, before: tree{"to/a": "->../other", "other": "old"}, after: tree{"to/a": "new", "other": "old"},
		},
		"a link is not entered":  {source: tree{"d/a": "new"}, to: overwrite, before: tree{"to/d": "->../other", "other/a": "old"}, refusal: "only one side"},
		"a link leaves the root": {source: one, before: tree{"to": "->.."}, refusal: "escapes"},
		"an open database":       {source: one, to: Destination{Overwrite: true, InUse: true}, before: tree{"to/a": sqlite}, refusal: "mesh stop"},
		"a server's directory":   {source: tree{"PG_VERSION": "15"}, to: overwrite, before: tree{"to/PG_VERSION": "16"}, refusal: "load a dump"},
		"a database loses its old journals": {
			source: tree{"a": "new", "a-wal": "new"}, to: overwrite, before: tree{"to/a": sqlite, "to/a-wal": "old", "to/a-shm": "old"},
			after: tree{"to/a": "new", "to/a-wal": "new"},
		},
		"a database brings its journal": {source: tree{"a": sqlite, "a-wal": "1", "b": ""}, at: "a", after: tree{"to": sqlite, "to-wal": "1"}},
		"a full disk":                   {source: one, to: Destination{CheckRoom: func(size int64) error { return fmt.Errorf("%d needed", size) }}, refusal: "3 needed"},
	} {
		t.Run(name, func(t *testing.T) {
			c.to.Root, c.to.Path, c.to.Owner = c.before.create(t), "to", files.Owner{UID: os.Getuid(), GID: os.Getgid()}
			_, err := Receive(bytes.NewReader(c.source.stream(t, cmp.Or(c.at, "."))), c.to)
			if want := cmp.Or(c.refusal, "<nil>"); !strings.Contains(fmt.Sprint(err), want) {
				t.Errorf("error = %v, want %s", err, want)
			}
			if c.refusal != "" {
				c.after = c.before
			}
			wantTree(t, c.to.Root, c.after)
		})
	}
}

func TestCopyHasTheFilesOfItsMounts(t *testing.T) {
	outer := tree{"data/note": "note", "data/photos/hidden": "hidden", "data/settings": ""}.create(t)
	source, err := ListWithMounts(outer, "data", "data", map[string]Place{
		"photos":           {tree{"1": "photo", "link": "->1"}.create(t), "."},
		"photos/new/small": {tree{"within/1": "thumbnail"}.create(t), "within"},
		"settings":         {tree{"file": "settings"}.create(t), "file"},
	})
	must(t, err)
	var stream bytes.Buffer
	must(t, source.Send(&stream, nil))
	root := tree{}.create(t)
	_, err = Receive(&stream, Destination{Root: root, Path: "copy", Owner: files.KeepOwner})
	must(t, err)
	wantTree(t, root, tree{
		"copy/note": "note", "copy/photos/1": "photo", "copy/photos/link": "->1", "copy/photos/new/small/1": "thumbnail", "copy/settings": "settings",
	})
}

func TestInterruptedCopyLeavesNoPartialFile(t *testing.T) {
	stream, before := tree{"a": strings.Repeat("new", 1000)}.stream(t, "."), tree{"a": "old"}
	to := Destination{Root: before.create(t), Path: ".", Overwrite: true, Owner: files.KeepOwner}
	if probe, supported := createUnnamed(to.Root, "."); supported {
		probe.Close()
		to.Progress = func(_, _ int64) { wantTree(t, to.Root, before) } // what a kill would leave
	}
	for end := 0; end < bytes.LastIndex(stream, []byte("new")); end += 256 {
		if _, err := Receive(bytes.NewReader(stream[:end]), to); !errors.Is(err, io.ErrUnexpectedEOF) {
			t.Errorf("error after %d bytes = %v, want an unexpected end", end, err)
		}
		wantTree(t, to.Root, before)
	}
}

func TestReceiveOmitsAFileThatIsDeletedMeanwhile(t *testing.T) {
	from, to := tree{"a": "1", "b": "2"}.create(t), tree{}.create(t)
	source, err := List(from, ".", "from")
	must(t, err)
	var stream bytes.Buffer
	must(t, errors.Join(from.Remove("a"), source.Send(&stream, nil)))
	_, err = Receive(&stream, Destination{Root: to, Path: ".", Owner: files.KeepOwner})
	must(t, err)
	wantTree(t, to, tree{"b": "2"})
}

func FuzzReceiveStaysInItsDestination(f *testing.F) {
	f.Add(tree{"d/a": "1", "link": "->.."}.stream(f, "."))
	dir := entry{name: ".", kind: tar.TypeDir}
	for _, l := range []list{
		{name: "../other", entries: []entry{{name: ".", kind: tar.TypeReg}}},
		{entries: []entry{dir, {name: "../other", kind: tar.TypeReg}}},
		{entries: []entry{dir, {name: "up", link: "..", kind: tar.TypeSymlink}, {name: "up/other", kind: tar.TypeReg}}},
	} {
		var stream bytes.Buffer
		archive := tar.NewWriter(&stream)
		must(f, errors.Join(l.write(archive), archive.WriteHeader(&tar.Header{Name: "other"}), archive.Close()))
		f.Add(stream.Bytes())
	}
	f.Fuzz(func(t *testing.T, stream []byte) {
		outside := tree{"other": "old"}
		root := outside.create(t)
		Receive(bytes.NewReader(stream), Destination{Root: root, Path: "to", Directory: true, Overwrite: true, Owner: files.KeepOwner, CheckRoom: func(size int64) error {
			if size > 1<<20 { // a sparse entry needs few bytes
				return errors.New("too large")
			}
			return nil
		}})
		must(t, root.RemoveAll("to"))
		wantTree(t, root, outside)
	})
}

package layer

import (
	"archive/tar"
	"bytes"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/subpath"
	"github.com/mesh-control/mesh/reconcile/host/engine"
)

// longAgo is the time of all files, so that only their content shows a change.
var longAgo = created.AddDate(-1, 0, 0)

// tree maps a container's paths to their content, to "/" for a directory, or to "->TARGET" for a link.
type tree map[string]string

func (files tree) open(root string) (io.ReadCloser, error) {
	if _, exists := files[root]; !exists {
		return nil, engine.ErrNotFound
	}
	var out bytes.Buffer
	archive := tar.NewWriter(&out)
	for _, name := range slices.Sorted(maps.Keys(files)) {
		h := tar.Header{Name: path.Base(root) + strings.TrimPrefix(name, root), Mode: 0o750, ModTime: longAgo, Uid: os.Getuid(), Gid: os.Getgid()}
		switch link, isLink := strings.CutPrefix(files[name], "->"); {
		case !subpath.Within(name, root):
			continue
		case isLink:
			h.Typeflag, h.Linkname = tar.TypeSymlink, link
		case files[name] == "/":
			h.Typeflag = tar.TypeDir
		default:
			h.Size = int64(len(files[name]))
		}
		archive.WriteHeader(&h)
		io.WriteString(archive, files[name][:h.Size])
	}
	return io.NopCloser(&out), archive.Close()
}

// carry stores the changed files of a container, and checks what the next one gets.
func carry(t *testing.T, v Volume, container tree, changed string, want tree) {
	t.Helper()
	if err := v.Replace(added(changed, longAgo), container.open); err != nil {
		t.Fatal(err)
	}
	var out bytes.Buffer
	if err := v.Pack(&out, PackOptions{}); err != nil {
		t.Fatal(err)
	}
	got, archive := tree{}, tar.NewReader(&out)
	for h, err := archive.Next(); err == nil; h, err = archive.Next() {
		content, _ := io.ReadAll(archive)
		got["/"+h.Name] = map[byte]string{tar.TypeReg: string(content), tar.TypeDir: "/", tar.TypeSymlink: "->" + h.Linkname}[h.Typeflag]
	}
	if !maps.Equal(got, want) {
		t.Errorf("the next container gets %q, want %q", got, want)
	}
}

func TestCarriedDirectoryHasNoCodeAndNoDeletedFile(t *testing.T) {
	v := Volume{Path: "/app", Dir: t.TempDir()}
	carry(t, v, tree{"/app": "/", "/app/main.py": "code", "/app/__pycache__/m": "code", "/app/a": "1", "/app/\xe9": "2"}, "/app/a /app/\xe9 /app/__pycache__/m",
		tree{"/app": "/", "/app/a": "1", "/app/\xe9": "2"})
	carry(t, v, tree{"/app": "/", "/app/main.py": "code", "/app/a": "3"}, "/app/a", tree{"/app": "/", "/app/a": "3"})
}

func TestCarriedSQLiteStaysInTheVolumeWithItsJournal(t *testing.T) {
	v := Volume{Path: "/app/db", Dir: t.TempDir()}
	linked := tree{"/app/db": "->/.mesh/app/db.kept/.mesh-file/db"}
	for i, step := range []struct {
		container tree
		wantWAL   string
	}{
		{tree{"/app/db": sqliteHeader, "/app/db-wal": "rows"}, "rows"},
		{linked, "rows"},
		{tree{"/app/db": sqliteHeader + "renamed over the link"}, ""},
	} {
		carry(t, v, step.container, strings.Join(slices.Collect(maps.Keys(step.container)), " "), linked)
		if got, _ := os.ReadFile(v.Dir + "/.mesh-file/db-wal"); string(got) != step.wantWAL {
			t.Errorf("step %d: journal = %q, want %q", i, got, step.wantWAL)
		}
	}
}

func TestDatabaseOfTheImageIsStoredWithItsNewJournal(t *testing.T) {
	carry(t, Volume{Path: "/db", Dir: t.TempDir()}, tree{"/db": sqliteHeader, "/db-wal": "rows"}, "/db-wal", tree{"/db": "->/.mesh/db.kept/.mesh-file/db"})
}

func TestPrepareMountNeverCoversAFileOfTheImage(t *testing.T) {
	for _, c := range []struct {
		image tree
		want  bool
	}{
		{tree{"/data": "/", "/data/a": "/", "/data/a/.gitkeep": ""}, true},
		{tree{"/data": "/", "/data/a": "/", "/data/a/index.php": "code"}, false},
		{tree{"/data": "a file"}, false},
		{tree{}, false},
	} {
		if got, err := (Volume{Path: "/data", Dir: t.TempDir()}).PrepareMount(c.image.open); err != nil || got != c.want {
			t.Errorf("PrepareMount(%q) = %t, %v, want %t", c.image, got, err, c.want)
		}
	}
}

func TestStoreFollowsNoLinkOutOfTheVolume(t *testing.T) {
	v, outside := Volume{Path: "/app/db", Dir: t.TempDir()}, Volume{Dir: t.TempDir()}
	if err := os.Symlink(outside.Dir, path.Join(v.Dir, fileDirectory)); err != nil {
		t.Fatal(err)
	}
	if err := v.Replace(added("/app/db", later), tree{"/app/db": "text"}.open); err == nil || !outside.IsEmpty() {
		t.Errorf("error = %v, other directory is empty = %t; want an error and true", err, outside.IsEmpty())
	}
}

func TestNewImageWinsOnlyOverARecordedEditOfTheStartup(t *testing.T) {
	site := func(page string) Opener { return tree{"/site": "/", "/site/page": page}.open }
	for name, c := range map[string]struct {
		edited       time.Time
		change       func(dir string)
		wantOutdated bool
	}{
		"an edit of the start-up":        {ready, func(string) {}, true},
		"a later edit":                   {later, func(string) {}, false},
		"an upload into the volume":      {ready, func(dir string) { os.WriteFile(dir+"/page", []byte("upload"), 0o600) }, false},
		"a volume of an earlier release": {ready, func(dir string) { os.Remove(path.Join(dir, originsFile)) }, false},
	} {
		t.Run(name, func(t *testing.T) {
			v := Volume{Path: "/site", Dir: t.TempDir()}
			store := func(edited time.Time) {
				l := engine.Layer{Created: created, Changes: []engine.Change{{Path: "/site/page", Size: 2, Modified: edited}}}
				if err := v.Store(Survey{Layer: l, Startup: Startup{Ready: ready}}, site("1+"), site("1")); err != nil {
					t.Fatal(err)
				}
			}
			store(c.edited)
			c.change(v.Dir)
			store(ready) // the next container's start-up edits it again
			got, err := v.Compare(site("2"))
			if err != nil {
				t.Fatal(err)
			}
			if (len(got.Outdated) == 1) != c.wantOutdated || (len(got.Hidden) == 1) == c.wantOutdated {
				t.Errorf("overlap = %+v, want outdated instead of hidden: %t", got, c.wantOutdated)
			}
		})
	}
}

func TestSelectionIsCopiedThroughTheEngineWithoutOverlayfs(t *testing.T) {
	container := tree{"/app/log": "1", "/app/code": "2", "/tmp": "/"}
	changed := "/app/log /tmp/"
	for i := range 2 * maxSingleFiles {
		container[fmt.Sprint("/tmp/", i)] = "3"
		changed += fmt.Sprint(" /tmp/", i)
	}
	selection := Select(added(changed, later), func(c engine.Change) bool { return c.Path == "/tmp/0" })
	dir := t.TempDir()
	if err := selection.CopyTo(dir, container.open, 100); err != nil {
		t.Fatal(err)
	}
	if got, _ := filepath.Glob(dir + "/*/*"); len(got) != 2*maxSingleFiles {
		t.Errorf("files = %q, want %d", got, 2*maxSingleFiles)
	}
	if err := selection.CopyTo(t.TempDir(), container.open, 1); !errors.Is(err, ErrTooLarge) {
		t.Errorf("error = %v, want %v", err, ErrTooLarge)
	}
}

func TestCarriedSortsVolumesByPath(t *testing.T) {
	want := []Volume{{Path: "/db.json", Dir: "/volumes/b"}, {Path: "/site", Dir: "/volumes/a"}}
	var c engine.Container
	for _, v := range slices.Backward(want) {
		c.Mounts = append(c.Mounts, engine.Mount{Volume: path.Base(v.Dir), Source: v.Dir, Target: v.CarriedTarget()})
	}
	if got := Carried(c); !slices.Equal(got, want) {
		t.Errorf("Carried = %v, want %v", got, want)
	}
}

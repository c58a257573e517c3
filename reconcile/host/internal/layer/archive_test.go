package layer

import (
	"archive/tar"
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/reconcile/host/engine"
)

func openEmptyArchive(string) (io.ReadCloser, error) { return io.NopCloser(strings.NewReader("")), nil }

// overlay returns a layer whose upper directory has the files.
func overlay(t *testing.T, paths string) engine.Layer {
	t.Helper()
	l := added(paths, longAgo)
	l.Upper = t.TempDir()
	for _, c := range l.Changes {
		file := l.Upper + c.Path
		if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o700), os.WriteFile(file, nil, 0o600), os.Chtimes(file, longAgo, longAgo)); err != nil {
			t.Fatal(err)
		}
	}
	return l
}

// volumeOfTwoFiles returns a volume that has /app/a and /app/b.
func volumeOfTwoFiles(t *testing.T) Volume {
	t.Helper()
	v, files := Volume{Path: "/app", Dir: t.TempDir()}, tree{"/app": "/", "/app/a": "1", "/app/b": "2"}
	carry(t, v, files, "/app/a /app/b", files)
	return v
}

func TestIncompleteArchiveDeletesNothing(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		layer engine.Layer
		open  Opener
	}{
		"not found":         {overlay(t, "/app/a /app/b"), tree{}.open},
		"empty":             {overlay(t, "/app/a /app/b"), openEmptyArchive},
		"ends early":        {overlay(t, "/app/a /app/b"), tree{"/app": "/", "/app/a": "1"}.open},
		"without overlayfs": {added("/app/ /app/a /app/b", longAgo), openEmptyArchive},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			v := volumeOfTwoFiles(t)
			if err := v.Replace(c.layer, c.open); !errors.Is(err, errIncomplete) {
				t.Errorf("error = %v, want %v", err, errIncomplete)
			}
			if got, err := os.ReadFile(v.Dir + "/b"); string(got) != "2" {
				t.Errorf("the stored file = %q, %v, want 2", got, err)
			}
		})
	}
}

func TestIncompleteArchiveIsRequestedAgain(t *testing.T) {
	v := volumeOfTwoFiles(t)
	if err := v.Replace(overlay(t, "/app/b"), inTurn(openEmptyArchive, tree{"/app": "/", "/app/b": "new"}.open)); err != nil {
		t.Fatal(err)
	}
	if got, err := os.ReadFile(v.Dir + "/b"); string(got) != "new" {
		t.Errorf("the stored file = %q, %v, want new", got, err)
	}
}

func TestArchiveMayLackSocketsWhiteoutsAndFilesThatWereJustDeleted(t *testing.T) {
	v, l := volumeOfTwoFiles(t), overlay(t, "/app/socket /app/.wh..wh..opq /app/a /app/b /app/db-journal /other")
	l.Changes[0].Mode = fs.ModeSocket
	if err := errors.Join(os.Remove(l.Upper+"/app/b"), os.WriteFile(l.Upper+"/app/db-journal", []byte("again"), 0o600)); err != nil {
		t.Fatal(err)
	}
	if err := v.Replace(l, tree{"/app": "/", "/app/a": "1"}.open); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(v.Dir + "/b"); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("stat of the deleted file = %v, want %v", err, fs.ErrNotExist)
	}
}

func TestIncompleteArchiveFailsARestorePoint(t *testing.T) {
	t.Parallel()
	l := added("/db.json", longAgo)
	if err := (Selection{Files: l.Changes, layer: l}).CopyTo(t.TempDir(), openEmptyArchive, 100); !errors.Is(err, errIncomplete) {
		t.Errorf("error = %v, want %v", err, errIncomplete)
	}
}

func TestRepeatedArchiveCountsOnceAgainstTheLimitOfARestorePoint(t *testing.T) {
	var directory bytes.Buffer
	archive := tar.NewWriter(&directory)
	archive.WriteHeader(&tar.Header{Name: "app/", Typeflag: tar.TypeDir})
	paths := "/app/ /app/link"
	for i := range maxSingleFiles {
		name := fmt.Sprint("app/", i)
		paths += " /" + name
		archive.WriteHeader(&tar.Header{Name: name, Size: 1, Uid: os.Getuid(), Gid: os.Getgid()})
		io.WriteString(archive, "1")
	}
	archive.WriteHeader(&tar.Header{Name: "app/link", Typeflag: tar.TypeLink, Linkname: "app/unselected"})
	archive.Close()
	openLink := inTurn(openEmptyArchive, tree{"/app/link": "2"}.open)
	container := func(name string) (io.ReadCloser, error) {
		if name == "/app/link" {
			return openLink(name)
		}
		return io.NopCloser(bytes.NewReader(directory.Bytes())), nil
	}

	dir := t.TempDir()
	l := added(paths, longAgo)
	if err := (Selection{Files: l.Changes[1:], layer: l}).CopyTo(dir, container, maxSingleFiles+1); err != nil {
		t.Fatal(err)
	}
	if got, err := os.ReadFile(dir + "/app/link"); string(got) != "2" {
		t.Errorf("the copied link = %q, %v, want 2", got, err)
	}
}

// inTurn calls each opener once, and then repeats the last.
func inTurn(openers ...Opener) Opener {
	calls := 0
	return func(name string) (io.ReadCloser, error) {
		calls++
		return openers[min(calls, len(openers))-1](name)
	}
}

func TestJournalOfAnIncompleteArchiveIsNotStored(t *testing.T) {
	v := Volume{Path: "/app", Dir: t.TempDir()}
	l := overlay(t, "/app/db /app/db-journal /app/z")
	if err := os.Remove(l.Upper + "/app/db-journal"); err != nil {
		t.Fatal(err)
	}
	container := inTurn(tree{"/app": "/", "/app/db": "old", "/app/db-journal": "undo"}.open, tree{"/app": "/", "/app/db": "new", "/app/z": "1"}.open)
	if err := v.Replace(l, container); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(v.Dir + "/db-journal"); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("stat of the journal = %v, want %v", err, fs.ErrNotExist)
	}
}

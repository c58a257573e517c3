package mirror

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/mesh-control/mesh/internal/test/testenv"
)

func must(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

func newMirror(t *testing.T, source string) *Mirror {
	t.Helper()
	m, err := New(t.Context(), Tree{Root: source}, t.TempDir())
	must(t, err)
	return m
}

// describe lists everything about a tree that a backup stores.
func describe(t *testing.T, root string) string {
	t.Helper()
	var text strings.Builder
	must(t, filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
		var stat unix.Stat_t
		must(t, err, unix.Lstat(path, &stat))
		var content []byte
		if d.Type().IsRegular() {
			content, err = os.ReadFile(path)
		} else {
			stat.Nlink = 0 // restic restores only the hard links of regular files
		}
		target, _ := os.Readlink(path)
		attribute := make([]byte, 1)
		unix.Lgetxattr(path, "user.note", attribute)
		fmt.Fprintf(&text, "%q %o %d:%d %d links %v %.4x %q %q\n",
			strings.TrimPrefix(path, filepath.Dir(root)), stat.Mode, stat.Uid, stat.Gid, stat.Nlink, stat.Mtim, sha256.Sum256(content), target, attribute)
		return err
	}))
	return text.String()
}

func wantExactCopy(t *testing.T, m *Mirror) {
	t.Helper()
	unchanged, err := m.Finish(t.Context(), time.Now())
	if must(t, err); !unchanged {
		t.Error("Finish reports a write, want none")
	}
	path, err := m.Assemble()
	must(t, err)
	if got, want := describe(t, path), describe(t, m.source.Root); got != want {
		t.Errorf("copy:\n%swant:\n%s", got, want)
	}
}

func TestMirrorFollowsRandomChanges(t *testing.T) {
	t.Parallel()
	random := testenv.Rand(t)
	for range 10 {
		source := t.TempDir()
		pick := func() string {
			names := []string{"a", "b", "c\n\xff", "a/a", "a/b", "b/a", "a/a/a"}
			return filepath.Join(source, names[random.IntN(len(names))])
		}
		changes := []func(path string){ // many fail, because the path has another type
			func(path string) { os.Mkdir(path, 0o750) },
			func(path string) { os.RemoveAll(path) },
			func(path string) { os.Rename(path, pick()) },
			func(path string) { os.Link(path, pick()) },
			func(path string) { os.Symlink(pick(), path) },
			func(path string) { unix.Mkfifo(path+".pipe", 0o600) },
			func(path string) { os.Truncate(path, random.Int64N(3*blockSize)) },
			func(path string) { os.Lchown(path, random.IntN(9), 7) },
			func(path string) { unix.Chmod(path, 0o700|random.Uint32N(0o10000)) },
			func(path string) { unix.Lsetxattr(path, "user.note", []byte{byte(random.Int())}, 0) },
		}
		m := newMirror(t, source)
		for range 3 {
			must(t, m.Update(t.Context()))
			for range 20 {
				changes[random.IntN(len(changes))](pick())
				changes[random.IntN(len(changes))](pick())
				if file, err := os.OpenFile(pick(), os.O_RDWR|os.O_CREATE, 0o640); err == nil {
					file.WriteAt(fmt.Append(nil, random.Int()), random.Int64N(3*blockSize))
					file.Close()
				}
			}
		}
		wantExactCopy(t, m)
	}
}

func TestMirrorFindsWritesThatKeepTheModificationTime(t *testing.T) {
	t.Parallel()
	// On a disk, any process's sync would clean the page, and the next write would then change the time after all.
	source, err := os.MkdirTemp("/dev/shm", "mirror")
	must(t, err)
	t.Cleanup(func() { must(t, os.RemoveAll(source)) })
	for _, name := range []string{"mapped", "backdated", "untouched"} {
		must(t, os.WriteFile(source+"/"+name, []byte("0"), 0o600), os.Chtimes(source+"/"+name, time.Time{}, time.Unix(1, 0)))
	}
	file, err := os.OpenFile(source+"/mapped", os.O_RDWR, 0)
	must(t, err)
	memory, err := unix.Mmap(int(file.Fd()), 0, 1, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	must(t, err, file.Close())
	memory[0] = '1'
	time.Sleep(SettleTime)
	m := newMirror(t, source)
	must(t, m.Update(t.Context()))
	before, err := TakeSurvey(t.Context(), Tree{Root: source})
	memory[0] = '2'
	must(t, err, unix.Munmap(memory))
	after, err := TakeSurvey(t.Context(), Tree{Root: source})
	if must(t, err); after.UnchangedSince(before) {
		t.Error("the surveys show no change, want one for the mapped file")
	}
	must(t, os.WriteFile(source+"/backdated", []byte("2"), 0o600), os.Chtimes(source+"/backdated", time.Time{}, time.Unix(1, 0)))
	wantExactCopy(t, m)
}

func TestFinishReportsALaterWriteToASingleFile(t *testing.T) {
	source := t.TempDir() + "/file"
	must(t, os.WriteFile(source, []byte("data"), 0o600))
	m := newMirror(t, source)
	unchanged, err := m.Finish(t.Context(), time.Now().Add(-time.Hour))
	if must(t, err); unchanged {
		t.Error("Finish reports no write in the last hour, want one")
	}
	wantExactCopy(t, m)
}

func TestMirrorNeverFillsTheDisk(t *testing.T) {
	source, disk := t.TempDir(), t.TempDir()
	testenv.Disk(t, disk, "size=110m")
	m, err := New(t.Context(), Tree{Root: source}, disk+"/copy")
	must(t, err, os.WriteFile(source+"/grown", []byte(strings.Repeat("x", 20<<20)), 0o600))
	if err := m.Update(t.Context()); !errors.Is(err, ErrNoSpace) {
		t.Errorf("Update: error = %v, want %v", err, ErrNoSpace)
	}
	if _, err := New(t.Context(), Tree{Root: source}, disk+"/copy"); !errors.Is(err, ErrNoSpace) {
		t.Errorf("New: error = %v, want %v", err, ErrNoSpace)
	}
}

package mirror

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"golang.org/x/sys/unix"
)

// entry is a file of any type that a walk has found.
type entry struct {
	path string // starts with the base name of the tree's root
	dir  int    // the descriptor of its directory
	stat unix.Stat_t
}

// inode identifies a file, whatever its names.
type inode struct{ device, number uint64 }

func (e *entry) inode() inode        { return inode{e.stat.Dev, e.stat.Ino} }
func (e *entry) is(kind uint32) bool { return e.stat.Mode&unix.S_IFMT == kind }
func (e *entry) changed() time.Time  { return time.Unix(e.stat.Ctim.Unix()) }

// open opens a directory or regular file. It returns [fs.ErrNotExist] if the entry has been replaced, and checks that first,
// because opening a pipe or device has effects.
func (e *entry) open() (*os.File, error) {
	handle, err := unix.Openat(e.dir, filepath.Base(e.path), unix.O_PATH|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	defer unix.Close(handle)
	var now entry
	if err := unix.Fstat(handle, &now.stat); err != nil {
		return nil, err
	}
	if now.inode() != e.inode() || !now.is(e.stat.Mode&unix.S_IFMT) {
		return nil, fs.ErrNotExist
	}
	return os.Open("/proc/self/fd/" + strconv.Itoa(handle))
}

type walker struct {
	visit    func(*entry) error
	selected selection
	vanished bool
}

// walk visits a tree's root and everything selected below it except sockets, in order and each directory before its contents. It skips the entries
// that disappear meanwhile, and reports whether there were any.
func walk(ctx context.Context, tree Tree, visit func(*entry) error) (vanished bool, err error) {
	parent, err := os.Open(filepath.Dir(tree.Root))
	if err != nil {
		return false, err
	}
	defer parent.Close()
	w := walker{visit: visit, selected: tree.selection()}
	err = w.walk(ctx, &entry{path: filepath.Base(tree.Root), dir: int(parent.Fd())}, false)
	return w.vanished, err
}

func (w *walker) walk(ctx context.Context, e *entry, inSelected bool) error {
	isSelected, isOnPath := w.selected[e.path]
	if !inSelected && !isOnPath {
		return nil
	}
	if err := context.Cause(ctx); err != nil {
		return err
	}
	if err := unix.Fstatat(e.dir, filepath.Base(e.path), &e.stat, unix.AT_SYMLINK_NOFOLLOW); err != nil {
		return fmt.Errorf("stat %q: %w", e.path, err)
	}
	if e.is(unix.S_IFSOCK) {
		return nil
	}
	if err := w.visit(e); err != nil {
		return fmt.Errorf("copy %q: %w", e.path, err)
	}
	if !e.is(unix.S_IFDIR) {
		return nil
	}
	dir, err := e.open()
	if err != nil {
		return fmt.Errorf("open %q: %w", e.path, err)
	}
	defer dir.Close()
	names, err := dir.Readdirnames(0)
	if err != nil {
		return fmt.Errorf("list %q: %w", e.path, err)
	}
	slices.Sort(names)
	fd := int(dir.Fd())
	for _, name := range names {
		if err := w.walk(ctx, &entry{path: e.path + "/" + name, dir: fd}, inSelected || isSelected); errors.Is(err, fs.ErrNotExist) {
			w.vanished = true
		} else if err != nil {
			return err
		}
	}
	return nil
}

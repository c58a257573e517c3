package dirsync

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/mesh-control/mesh/internal/files"
)

// temporaryName is the name that a file is written under before it is renamed into place.
const temporaryName = ".mesh-sync.tmp"

// targetDir is the directory being updated. A container can create symbolic links there, so all access goes
// through os.Root, which refuses links that lead outside the directory.
type targetDir struct {
	*os.Root
	uid, gid int
}

func openTargetDir(dir string) (*targetDir, error) {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, err
	}
	var stat unix.Stat_t
	if err := unix.Stat(dir, &stat); err != nil {
		return nil, err
	}
	root, err := os.OpenRoot(dir)
	return &targetDir{root, int(stat.Uid), int(stat.Gid)}, err
}

func (t *targetDir) isEmpty() bool {
	entries, err := fs.ReadDir(t.FS(), ".")
	return err == nil && len(entries) == 0
}

// isObstructed reports whether a parent of a path has become a file, or a link that leads to no directory in the target. It ignores
// the parents in changed, a sorted list of the paths that will be replaced.
func (t *targetDir) isObstructed(name string, changed []string) bool {
	obstructed := false
	for parent := path.Dir(name); parent != "."; parent = path.Dir(parent) {
		if _, isReplaced := slices.BinarySearch(changed, parent); isReplaced {
			return false
		}
		if _, err := t.Lstat(parent); err == nil {
			info, err := t.Stat(parent)
			obstructed = obstructed || err != nil || !info.IsDir()
		}
	}
	return obstructed
}

// applyChanges writes or removes each of the given paths so that the target matches source. Parent
// directories must precede their children in paths. sourceSums maps each path in source to its fingerprint.
func (t *targetDir) applyChanges(source *os.Root, paths []string, sourceSums map[string]string) error {
	if len(paths) == 0 {
		return nil
	}
	for _, name := range slices.Backward(paths) {
		info, err := t.Lstat(name)
		replaceable := err == nil && !info.IsDir() && sourceSums[name] != absent && sourceSums[name] != directory
		if err != nil || replaceable {
			continue // nothing to remove: the path is new, or writeEntry replaces it atomically
		}
		// Ignore ENOTEMPTY, to preserve a directory in which the container has created files.
		if err := t.Remove(name); err != nil && !errors.Is(err, syscall.ENOTEMPTY) {
			return err
		}
	}
	for _, name := range paths {
		if err := t.writeEntry(source, name, sourceSums[name]); err != nil {
			return err
		}
	}
	dir, err := t.Open(".")
	if err != nil {
		return err
	}
	defer dir.Close()
	return unix.Syncfs(int(dir.Fd()))
}

func (t *targetDir) writeEntry(source *os.Root, name, sum string) error {
	switch sum {
	case absent:
		return nil
	case directory:
		return t.makeDirectory(name)
	}
	temporary := path.Join(path.Dir(name), temporaryName)
	err := errors.Join(t.makeDirectory(path.Dir(name)), t.RemoveAll(temporary))
	if err != nil {
		return err
	}
	if to, isLink := strings.CutPrefix(sum, linkPrefix); isLink {
		err = t.Symlink(to, temporary)
	} else {
		err = t.copyFile(source, name, temporary)
	}
	if err = errors.Join(err, t.Lchown(temporary, t.uid, t.gid)); err == nil {
		err = t.Rename(temporary, name)
	}
	if err != nil {
		return errors.Join(err, t.RemoveAll(temporary))
	}
	return nil
}

func (t *targetDir) makeDirectory(name string) error {
	return files.MakeDirectoryIn(t.Root, name, 0o755, files.Owner{UID: t.uid, GID: t.gid})
}

func (t *targetDir) copyFile(source *os.Root, name, to string) error {
	in, err := source.Open(name)
	if err != nil {
		return err
	}
	defer in.Close()
	info, err := in.Stat()
	if err != nil {
		return err
	}
	out, err := t.OpenFile(to, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	_, err = io.Copy(out, in)
	return errors.Join(err, out.Chmod(info.Mode().Perm()), out.Sync(), out.Close())
}

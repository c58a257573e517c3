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
)

// temporaryName holds a file until it is complete.
const temporaryName = ".mesh-sync.tmp"

// target is the directory being updated. A container controls its content, so all access goes
// through os.Root, which follows no link out of it.
type target struct {
	*os.Root
	uid, gid int
}

func openTarget(dir string) (*target, error) {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, err
	}
	var stat unix.Stat_t
	if err := unix.Stat(dir, &stat); err != nil {
		return nil, err
	}
	root, err := os.OpenRoot(dir)
	return &target{root, int(stat.Uid), int(stat.Gid)}, err
}

func (t *target) isEmpty() bool {
	entries, err := fs.ReadDir(t.FS(), ".")
	return err == nil && len(entries) == 0
}

// applyChanges brings the changed paths, sorted parents first, to their next fingerprints.
func (t *target) applyChanges(source *os.Root, changed []string, next map[string]string) error {
	if len(changed) == 0 {
		return nil
	}
	for _, name := range slices.Backward(changed) {
		info, err := t.Lstat(name)
		if err != nil || !info.IsDir() && next[name] != absent && next[name] != directory {
			continue // new, or replaced atomically below
		}
		// A directory stays if the container has files in it.
		if err := t.Remove(name); err != nil && !errors.Is(err, syscall.ENOTEMPTY) {
			return err
		}
	}
	for _, name := range changed {
		if err := t.writeEntry(source, name, next[name]); err != nil {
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

func (t *target) writeEntry(source *os.Root, name, sum string) error {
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

func (t *target) makeDirectory(name string) error {
	if _, err := t.Stat(name); name == "." || !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := t.makeDirectory(path.Dir(name)); err != nil {
		return err
	}
	if err := t.Mkdir(name, 0o755); err != nil {
		return err
	}
	dir, err := t.OpenFile(name, os.O_RDONLY|syscall.O_DIRECTORY, 0)
	if err != nil {
		return err
	}
	return errors.Join(dir.Chmod(0o755), dir.Chown(t.uid, t.gid), dir.Close())
}

func (t *target) copyFile(source *os.Root, name, to string) error {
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

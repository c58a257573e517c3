// Package files changes files and directories atomically and durably. Readers see either the old or the new
// version, even after a power failure.
package files

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
)

// Write replaces a file atomically and syncs it to disk. The content is never accessible with wider
// permissions than mode.
func Write(name string, data []byte, mode fs.FileMode, owner Owner) error {
	temp, err := prepareTempPath(name)
	if err != nil {
		return err
	}
	f, err := os.OpenFile(temp, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer os.Remove(f.Name()) // no effect after a successful rename
	if err := writeAndSync(f, data, mode, owner); err != nil {
		f.Close()
		return fmt.Errorf("write file %s: %w", name, err)
	}
	if err := f.Close(); err != nil {
		return fmt.Errorf("write file %s: %w", name, err)
	}
	if err := os.Rename(f.Name(), name); err != nil {
		return err
	}
	return SyncDirectory(filepath.Dir(name))
}

// Link atomically creates or replaces name as a symbolic link to target.
func Link(name, target string) error {
	link, err := prepareTempPath(name)
	if err != nil {
		return err
	}
	if err := os.Symlink(target, link); err != nil {
		return err
	}
	if err := os.Rename(link, name); err != nil {
		return errors.Join(err, os.Remove(link))
	}
	return SyncDirectory(filepath.Dir(name))
}

// prepareTempPath returns a temporary path for writing the named file's new content, and deletes any leftover
// file there. Each name always maps to the same path, so interrupted writes do not pile up temporary files.
func prepareTempPath(name string) (string, error) {
	temp := filepath.Join(filepath.Dir(name), "."+filepath.Base(name)+".mesh-new")
	if err := os.Remove(temp); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return "", err
	}
	return temp, nil
}

func writeAndSync(f *os.File, data []byte, mode fs.FileMode, owner Owner) error {
	if err := f.Chmod(mode & 0o600); err != nil {
		return err
	}
	if owner != KeepOwner {
		if err := f.Chown(owner.UID, owner.GID); err != nil {
			return err
		}
	}
	if _, err := f.Write(data); err != nil {
		return err
	}
	if err := f.Chmod(mode); err != nil { // set the final mode last, because chown and write clear the setuid and setgid bits
		return err
	}
	return f.Sync()
}

// Exists reports whether there is a file, directory or symbolic link at path.
func Exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

package files

import (
	"errors"
	"io/fs"
	"os"
	"path"
	"syscall"
)

// MakeDirectoryIn creates a directory in root, unless it exists. Missing parents get the same mode and owner. With [KeepOwner],
// the umask applies.
func MakeDirectoryIn(root *os.Root, name string, mode fs.FileMode, owner Owner) error {
	if _, err := root.Stat(name); name == "." || !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := MakeDirectoryIn(root, path.Dir(name), mode, owner); err != nil {
		return err
	}
	if err := root.Mkdir(name, mode); err != nil {
		return err
	}
	if owner == KeepOwner {
		return nil
	}
	dir, err := root.OpenFile(name+"/.", os.O_RDONLY|syscall.O_NONBLOCK, 0) // fails if a container has replaced it with a file
	if err != nil {
		return err
	}
	return errors.Join(SetAccess(dir, mode, owner), dir.Close())
}

// SetAccess sets the mode and owner of an open file.
func SetAccess(file *os.File, mode fs.FileMode, owner Owner) error {
	if owner == KeepOwner {
		return file.Chmod(mode)
	}
	return errors.Join(file.Chown(owner.UID, owner.GID), file.Chmod(mode))
}

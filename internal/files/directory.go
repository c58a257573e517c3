package files

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
)

// MakeParents creates a path's missing parent directories with mode 0755.
func MakeParents(name string) error {
	return os.MkdirAll(filepath.Dir(name), 0o755)
}

// MakeDirectory creates a directory, or updates the mode and owner of an existing directory. An empty mode or
// ownedBy leaves that attribute of an existing directory unchanged.
func MakeDirectory(name, mode, ownedBy string) (created bool, err error) {
	owner, err := ParseOwner(ownedBy)
	if err != nil {
		return false, err
	}
	bits, err := ParseMode(mode, 0o755)
	if err != nil {
		return false, err
	}
	info, err := os.Stat(name)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		if err := MakeParents(name); err != nil {
			return false, err
		}
		if err := os.Mkdir(name, bits&0o700); err != nil {
			return false, err
		}
		created = true
	case err != nil:
		return false, err
	case !info.IsDir():
		return false, fmt.Errorf("%s exists and is not a directory", name)
	}
	if owner != KeepOwner {
		if err := os.Chown(name, owner.UID, owner.GID); err != nil {
			return created, err
		}
	}
	if created || mode != "" {
		if err := os.Chmod(name, bits); err != nil {
			return created, err
		}
	}
	return created, SyncDirectory(filepath.Dir(name))
}

package dirsync

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"syscall"
)

// Fingerprint values for paths that are not regular files, and so have no content hash.
const (
	absent     = ""
	directory  = "directory"
	special    = "special"
	linkPrefix = "link:" // followed by the link's target
)

// fingerprint returns a string that changes whenever a path's file type, content or executable bit changes.
func fingerprint(root *os.Root, name string) (string, error) {
	info, err := root.Lstat(name)
	switch {
	case errors.Is(err, fs.ErrNotExist), errors.Is(err, syscall.ENOTDIR):
		return absent, nil
	case err != nil:
		return "", err
	case info.IsDir():
		return directory, nil
	case info.Mode()&fs.ModeSymlink != 0:
		to, err := root.Readlink(name)
		return linkPrefix + to, err
	case !info.Mode().IsRegular():
		return special, nil
	}
	// Open with O_NONBLOCK: the container may have replaced the file with a named pipe since Lstat, and
	// opening a pipe would block.
	file, err := root.OpenFile(name, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return "", err
	}
	defer file.Close()
	if info, err = file.Stat(); err != nil || !info.Mode().IsRegular() {
		return special, err
	}
	sum := sha256.New()
	_, err = io.Copy(sum, file)
	return fmt.Sprintf("%x:%o", sum.Sum(nil), info.Mode()&0o100), err
}

func fingerprintTree(root *os.Root) (map[string]string, error) {
	all := map[string]string{}
	err := fs.WalkDir(root.FS(), ".", func(name string, _ fs.DirEntry, err error) error {
		if err == nil && name != "." {
			all[name], err = fingerprint(root, name)
		}
		return err
	})
	return all, err
}

// Package fsutil provides the file operations that the installer's packages share.
package fsutil

import (
	"os"
	"path/filepath"
	"slices"

	"github.com/mesh-control/mesh/internal/files"
)

// NearestExistingPath returns dir if it exists, or else its nearest existing ancestor.
func NearestExistingPath(dir string) string {
	for !files.Exists(dir) {
		dir = filepath.Dir(dir)
	}
	return dir
}

// WriteFile is like [files.Write], but also creates the parent directories.
func WriteFile(path string, text []byte, mode os.FileMode) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	return files.Write(path, text, mode, files.KeepOwner)
}

// WriteJSON is like [files.WriteJSON], but also creates the parent directories.
func WriteJSON(path string, value any) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	return files.WriteJSON(path, value)
}

// CreateDirectories creates dir and its parents, and returns the directories it created, outermost first.
func CreateDirectories(dir string) (created []string, err error) {
	for at := dir; !files.Exists(at); at = filepath.Dir(at) {
		created = append(created, at)
	}
	slices.Reverse(created)
	return created, os.MkdirAll(dir, 0o755)
}

// RemoveTree is like [os.RemoveAll], but also removes read-only directories such as Go's module cache.
func RemoveTree(path string) error {
	if os.RemoveAll(path) == nil {
		return nil
	}
	_ = filepath.WalkDir(path, func(at string, entry os.DirEntry, err error) error {
		if err == nil && entry.IsDir() {
			_ = os.Chmod(at, 0o700)
		}
		return nil
	})
	return os.RemoveAll(path)
}

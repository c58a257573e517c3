package server

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"os"
	"path/filepath"
	"strings"

	"github.com/distribution/distribution/v3/registry/storage/driver"
	"github.com/distribution/distribution/v3/registry/storage/driver/filesystem"

	"github.com/mesh-control/mesh/internal/files"
)

// diskDriver is Distribution's file system driver with fewer flushes to disk, which take most of the time of a small push.
type diskDriver struct {
	driver.StorageDriver
	dir string
}

func newDiskDriver(dir string) diskDriver {
	return diskDriver{filesystem.New(filesystem.DriverParameters{RootDirectory: dir, MaxThreads: fileThreads}), dir}
}

// PutContent replaces a small file atomically.
func (d diskDriver) PutContent(_ context.Context, path string, content []byte) error {
	if !driver.PathRegexp.MatchString(path) || filepath.Clean(path) != path {
		return driver.InvalidPathError{Path: path, DriverName: d.Name()}
	}
	name := filepath.Join(d.dir, path)
	if err := os.MkdirAll(filepath.Dir(name), 0o777); err != nil {
		return err
	}
	// No upload is resumed after a restart, because its URL is signed with a key of this process.
	if _, upload, _ := strings.Cut(path, "/_uploads/"); strings.Contains(upload, "/hashstates/") {
		return os.WriteFile(name, content, 0o666)
	}
	if stored, _ := os.ReadFile(name); stored == nil || !bytes.Equal(stored, content) {
		if err := replaceFile(name, content); err != nil {
			return err
		}
	}
	return files.SyncDirectory(filepath.Dir(name))
}

// replaceFile is safe for concurrent writers of one name.
func replaceFile(name string, content []byte) error {
	f, err := os.Create(name + "." + rand.Text() + ".tmp")
	if err != nil {
		return err
	}
	defer os.Remove(f.Name()) // no effect after the rename
	_, err = f.Write(content)
	if err := errors.Join(err, f.Sync(), f.Close()); err != nil {
		return err
	}
	return os.Rename(f.Name(), name)
}

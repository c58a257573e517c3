package layer

import (
	"archive/tar"
	"errors"
	"io"
	"io/fs"
	"os"
	"path"
	"slices"

	"github.com/mesh-control/mesh/internal/project/mountdata"
	"github.com/mesh-control/mesh/internal/subpath"
	"github.com/mesh-control/mesh/reconcile/host/engine"
)

// WithoutCollisions returns the layer without the files that the volume already has, and without the journals of such files. It
// reports whether the layer is still complete.
func (v Volume) WithoutCollisions(l engine.Layer) (_ engine.Layer, complete bool) {
	all := len(l.Changes)
	l.Changes = slices.DeleteFunc(slices.Clone(l.Changes), func(c engine.Change) bool {
		if !subpath.Within(c.Path, v.Path) {
			return false
		}
		name := path.Join(v.Dir, c.Path[len(v.Path):])
		return slices.ContainsFunc([]string{name, mountdata.WithoutJournalSuffix(name)}, func(name string) bool {
			existing, err := os.Lstat(name)
			if err != nil {
				return !errors.Is(err, fs.ErrNotExist)
			}
			return !existing.IsDir() || !c.Mode.IsDir()
		})
	})
	return l, len(l.Changes) == all
}

// PrepareEmptyDirectory is like [Volume.PrepareMount] for a path that does not exist yet, but that several containers must share. It
// takes a name without an extension for a directory. The application's user is unknown, so any may write there.
func (v Volume) PrepareEmptyDirectory(image Opener) (bool, error) {
	if path.Ext(v.Path) != "" {
		return false, nil
	}
	return v.PrepareDirectory(image)
}

// PrepareDirectory is like [Volume.PrepareEmptyDirectory] for a path that is known to be a directory.
func (v Volume) PrepareDirectory(image Opener) (bool, error) {
	if !v.IsEmpty() {
		return false, nil
	}
	exists, err := image.has(v.Path)
	if err != nil {
		return false, err
	}
	if exists {
		return false, nil
	}
	return true, os.Chmod(v.Dir, 0o777)
}

func (open Opener) has(name string) (bool, error) {
	err := open.forEachEntry(name, func(string, *tar.Header, io.Reader) error { return fs.ErrExist })
	if errors.Is(err, fs.ErrExist) {
		return true, nil
	}
	return false, err
}

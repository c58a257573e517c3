package appdata

import (
	"errors"
	"math"
	"os"
	"path/filepath"

	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/protocol/written"
	"github.com/mesh-control/mesh/reconcile/host/engine"
	"github.com/mesh-control/mesh/reconcile/host/internal/layer"
)

const (
	// maxBytesWithCaches is the size above which a point of ignored files leaves out caches and logs.
	maxBytesWithCaches = 100_000_000
	// keysFile, in such a point, has the [IgnoredFiles.Keys] until they have been compared with a successor's.
	keysFile = "keys.json"
)

// IgnoredFiles are the files of a container that do not count as data.
type IgnoredFiles struct {
	Resource  string
	Selection layer.Selection
	Keys      []written.Path // those that may be generated keys
	Open      layer.Opener
}

// SaveIgnored writes a point with as many of the files as fit. It fails unless all but the caches and logs do.
func (w WrittenPoints) SaveIgnored(point written.Point, ignored IgnoredFiles) error {
	if w.saveSelection(point, ignored, maxBytesWithCaches) == nil {
		return nil
	}
	ignored.Selection = ignored.Selection.WithoutRebuilt()
	if w.saveSelection(point, ignored, maxBytesWithCaches) == nil {
		return nil
	}
	ignored.Selection = ignored.Selection.WithoutCaches()
	return w.saveSelection(point, ignored, math.MaxInt64)
}

func (w WrittenPoints) saveSelection(point written.Point, ignored IgnoredFiles, limit int64) error {
	tree := written.Path{Resource: ignored.Resource, Files: len(ignored.Selection.Files), Bytes: ignored.Selection.Bytes()}
	if tree.Bytes == 0 {
		return nil
	}
	if tree.Bytes > limit {
		return layer.ErrTooLarge
	}
	return w.SaveTree(point, tree, func(dir string) error {
		if err := ignored.Selection.CopyTo(dir, ignored.Open, limit); err != nil {
			return err
		}
		if len(ignored.Keys) == 0 {
			return nil
		}
		return files.WriteJSON(filepath.Join(filepath.Dir(dir), keysFile), ignored.Keys)
	})
}

// SaveTree writes a point of ignored files, which fill copies to their full paths below a directory. It chooses the tree's path.
func (w WrittenPoints) SaveTree(point written.Point, tree written.Path, fill func(dir string) error) error {
	point.ID = newPointID()
	point.Ignored = true
	tree.Path = written.RestoredDirectory + "/" + point.ID
	point.Paths = []written.Path{tree}
	return w.write(point, func(v layer.Volume) error {
		if err := os.Chmod(v.Dir, 0o755); err != nil { // for the application's user, after a restore
			return err
		}
		return fill(v.Dir)
	})
}

// SaveChangedKeys writes a point for each possible key that a successor has written differently, so that one restore returns that
// file to its place. successors is keyed by resource.
func (w WrittenPoints) SaveChangedKeys(point written.Point, successors map[string]layer.Opener) error {
	pending, err := filepath.Glob(filepath.Join(PointsPath(w.StateDir), point.Module+".*", keysFile))
	if err != nil {
		return err
	}
	var failures error
	for _, file := range pending {
		failures = errors.Join(failures, w.compareKeys(point, filepath.Dir(file), successors))
	}
	return failures
}

func (w WrittenPoints) compareKeys(point written.Point, dir string, successors map[string]layer.Opener) error {
	var source written.Point
	if err := files.ReadJSON(filepath.Join(dir, writtenIndex), &source); err != nil {
		return err
	}
	var keys []written.Path
	if err := files.ReadJSON(filepath.Join(dir, keysFile), &keys); err != nil {
		return err
	}
	point.HasData = source.HasData
	for _, key := range keys {
		successor := successors[key.Resource]
		if successor == nil { // the module is stopped
			return nil
		}
		if err := w.saveKeyIfChanged(point, key, layer.OpenTree(writtenPart(dir, 0)), successor); err != nil {
			return err
		}
	}
	return os.Remove(filepath.Join(dir, keysFile))
}

func (w WrittenPoints) saveKeyIfChanged(point written.Point, key written.Path, saved, successor layer.Opener) error {
	before, err := saved.Digest(key.Path)
	if err != nil {
		return err
	}
	after, err := successor.Digest(key.Path)
	if err != nil {
		return err
	}
	if before == "" || after == "" || before == after {
		return nil
	}
	point.Paths = []written.Path{key}
	return w.Save(point, func(v layer.Volume) error {
		return v.Replace(engine.Layer{Changes: []engine.Change{{Path: key.Path, Added: true}}}, saved)
	})
}

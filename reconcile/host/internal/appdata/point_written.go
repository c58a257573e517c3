package appdata

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/protocol/written"
	"github.com/mesh-control/mesh/reconcile/host/internal/layer"
	"github.com/mesh-control/mesh/reconcile/host/internal/mirror"
)

// writtenIndex is the last file of a point of written files. Its parts are plain directories, so that a rollback needs no restic.
const writtenIndex = "written.json"

var writtenSnapshot = regexp.MustCompile(`^` + written.SnapshotPrefix + `[0-9]+$`)

// SaveWrittenPoint writes a restore point, and chooses its ID. save copies one of its paths.
func SaveWrittenPoint(stateDir string, point written.Point, save func(layer.Volume) error) (err error) {
	r := &Runner{StateDir: stateDir}
	point.ID = strings.ToLower(rand.Text()[:10])
	dir := r.pointDirectory(point.Module, point.ID)
	defer func() {
		if err != nil {
			_ = os.RemoveAll(dir) // otherwise it expires
		}
	}()
	for i, p := range point.Paths {
		v := layer.Volume{Path: p.Path, Dir: filepath.Join(dir, fmt.Sprint(written.SnapshotPrefix, i))}
		if err := errors.Join(mirror.CheckSpace(stateDir, p.Bytes), os.MkdirAll(v.Dir, 0o700)); err != nil {
			return err
		}
		if err := save(v); err != nil {
			return err
		}
	}
	if err := files.WriteJSON(filepath.Join(dir, writtenIndex), point); err != nil {
		return err
	}
	r.evictPoints(writtenPoint, r.pointsLimit())
	return nil
}

// ListWrittenPoints returns the complete points of written files, newest first.
func ListWrittenPoints(stateDir string) (points []written.Point) {
	entries, _ := os.ReadDir(filepath.Join(stateDir, pointsDirectory)) // most nodes have none
	for _, entry := range entries {
		var point written.Point
		if files.ReadJSON(filepath.Join(stateDir, pointsDirectory, entry.Name(), writtenIndex), &point) == nil {
			points = append(points, point)
		}
	}
	slices.SortFunc(points, func(a, b written.Point) int { return b.Time.Compare(a.Time) })
	return points
}

// downloadFiles creates the saved file or directory in dir.
func (t *task) downloadFiles(ctx context.Context, snapshot, dir string) error {
	if t.Point == "" || !writtenSnapshot.MatchString(snapshot) {
		return t.store.Restore(ctx, snapshot, dir)
	}
	return layer.CopyTree(filepath.Join(t.pointDirectory(t.Module, t.Point), snapshot), filepath.Join(dir, snapshot))
}

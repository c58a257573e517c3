package appdata

import (
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/clock"
	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/protocol/written"
	"github.com/mesh-control/mesh/reconcile/host/internal/layer"
	"github.com/mesh-control/mesh/reconcile/host/internal/mirror"
)

// writtenIndex is the last file of a point of written files. Its parts are plain directories, so that a rollback needs no restic.
const writtenIndex = "written.json"

var writtenSnapshot = regexp.MustCompile(`^` + written.SnapshotPrefix + `[0-9]+$`)

// smallPointBytes is the size up to which a point may use the disk's reserve. Retaining its container would take as much.
const smallPointBytes = 1 << 20

// WrittenPoints are the restore points of files outside volumes, which a host writes by itself.
type WrittenPoints struct{ StateDir string }

func newPointID() string { return strings.ToLower(rand.Text()[:10]) }

func writtenPart(dir string, index int) string {
	return filepath.Join(dir, fmt.Sprint(written.SnapshotPrefix, index))
}

// Save writes a point, and chooses its ID. save copies one of its paths.
func (w WrittenPoints) Save(point written.Point, save func(layer.Volume) error) error {
	point.ID = newPointID()
	return w.write(point, save)
}

func (w WrittenPoints) checkSpace(size int64) error {
	if size <= smallPointBytes {
		return nil
	}
	return mirror.CheckSpace(w.StateDir, size)
}

func (w WrittenPoints) write(point written.Point, save func(layer.Volume) error) (err error) {
	r := &Runner{StateDir: w.StateDir}
	point.Time = clock.Now().UTC()
	if w.checkSpace(point.Bytes()) != nil && !point.Ignored {
		r.evictPoints(ignoredPoint, 0)
	}
	if err := w.checkSpace(point.Bytes()); err != nil {
		return err
	}
	dir := r.pointDirectory(point.Module, point.ID)
	defer func() {
		if err != nil {
			_ = os.RemoveAll(dir) // otherwise it expires
		}
	}()
	for i, p := range point.Paths {
		v := layer.Volume{Path: p.Path, Dir: writtenPart(dir, i)}
		if err := os.MkdirAll(v.Dir, 0o700); err != nil {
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

// List returns the complete points of written files, newest first.
func (w WrittenPoints) List() (points []written.Point) {
	entries, _ := os.ReadDir(filepath.Join(w.StateDir, pointsDirectory)) // most nodes have none
	for _, entry := range entries {
		var point written.Point
		if files.ReadJSON(filepath.Join(w.StateDir, pointsDirectory, entry.Name(), writtenIndex), &point) == nil {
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

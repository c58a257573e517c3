package appdata

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/restic"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/host/internal/mirror"
)

const (
	// pointsDiskPercent is the share of the disk that routine points may take.
	pointsDiskPercent = 10
	// routineMarker is a file in each complete point that may be evicted.
	routineMarker = "routine"
)

// localPoint is a restore point on this node.
type localPoint struct {
	module, id string
	bytes      int64
	written    time.Time
	routine    bool
}

// PointsPath returns the directory of a node's restore points.
func PointsPath(stateDir string) string { return filepath.Join(stateDir, pointsDirectory) }

func (r *Runner) pointDirectory(module, id string) string {
	return filepath.Join(r.StateDir, pointsDirectory, module+"."+id)
}

// commandSlot names the commands that supersede each other. A deploy's point is written beside the module's backup.
func commandSlot(module string, routine bool) string {
	if routine {
		return module + ".routine"
	}
	return module
}

func (r *Runner) listPoints() (points []localPoint) {
	entries, _ := os.ReadDir(filepath.Join(r.StateDir, pointsDirectory)) // the next point tries again
	for _, entry := range entries {
		module, id, _ := strings.Cut(entry.Name(), ".")
		dir := r.pointDirectory(module, id)
		if info, err := entry.Info(); err == nil {
			_, err := os.Stat(filepath.Join(dir, routineMarker))
			points = append(points, localPoint{module: module, id: id, bytes: files.DirectorySize(dir), written: info.ModTime(), routine: err == nil})
		}
	}
	return points
}

// evictionOrder returns the routine points, oldest first. newest has the last of each module, and older the others.
func evictionOrder(points []localPoint) (older, newest []localPoint) {
	routine := slices.DeleteFunc(slices.Clone(points), func(p localPoint) bool { return !p.routine })
	slices.SortStableFunc(routine, func(a, b localPoint) int { return a.written.Compare(b.written) })
	for i, p := range routine {
		if slices.ContainsFunc(routine[i+1:], func(later localPoint) bool { return later.module == p.module }) {
			older = append(older, p)
		} else {
			newest = append(newest, p)
		}
	}
	return older, newest
}

// saveAndEvict writes a point. If the disk is full, it tries once more without the routine points that are not a module's newest.
func (t *task) saveAndEvict(ctx context.Context, dir string) (command.BackupOut, error) {
	isFull := func(err error) bool {
		return errors.Is(err, mirror.ErrNoSpace) || errors.Is(err, restic.ErrFull) || errors.Is(err, syscall.ENOSPC)
	}
	out, err := t.savePoint(ctx, dir)
	if isFull(err) && t.evictOlderPoints() {
		out, err = t.savePoint(ctx, dir)
	}
	switch {
	case isFull(err), errors.Is(err, restic.ErrNotInstalled):
		return out, command.Refuse(command.Refused, "%v", err)
	case err != nil:
		return out, err
	case t.Routine:
		if err := os.WriteFile(filepath.Join(dir, routineMarker), nil, 0o600); err != nil {
			return out, err
		}
	}
	t.evictPoints(t.pointsLimit())
	out.Evicted = t.takeEvicted()
	return out, nil
}

func (r *Runner) takeEvicted() (ids []string) {
	for id := range r.evicted.Range {
		r.evicted.Delete(id)
		ids = append(ids, id.(string))
	}
	slices.Sort(ids)
	return ids
}

// evict deletes a point unless it is in use, and reports whether it has.
func (t *task) evict(p localPoint) bool {
	if p.id == t.Point || t.commandOnPoint(p.id) != nil || os.RemoveAll(t.pointDirectory(p.module, p.id)) != nil {
		return false
	}
	t.evicted.Store(p.id, nil)
	return true
}

func (t *task) evictOlderPoints() (freed bool) {
	older, _ := evictionOrder(t.listPoints())
	for _, p := range older {
		freed = t.evict(p) || freed
	}
	return freed
}

// evictPoints deletes routine points until they fit in limit bytes, and the disk has room for another like the task's own.
func (t *task) evictPoints(limit int64) {
	points := t.listPoints()
	var total, own int64
	for _, p := range points {
		if p.routine {
			total += p.bytes
		}
		if p.id == t.Point {
			own = p.bytes
		}
	}
	for _, p := range slices.Concat(evictionOrder(points)) {
		if total <= limit && mirror.CheckSpace(t.StateDir, own) == nil {
			break
		}
		if t.evict(p) {
			total -= p.bytes
		}
	}
}

func (r *Runner) pointsLimit() int64 { return files.TotalSpace(r.StateDir) / 100 * pointsDiskPercent }

// commandOnPoint returns the command that is writing or reading a point, or nil.
func (r *Runner) commandOnPoint(id string) *activeCommand {
	for _, active := range r.active.Range {
		if active.(*activeCommand).point == id {
			return active.(*activeCommand)
		}
	}
	return nil
}

// HandleErase runs [command.ErasePoint].
func (r *Runner) HandleErase(_ context.Context, order command.Order) (any, error) {
	var in command.ErasePointIn
	if err := command.Decode(order.Payload, &in); err != nil {
		return nil, err
	}
	if !namePattern.MatchString(in.Module) || !namePattern.MatchString(in.Point) {
		return nil, command.Refuse(command.Malformed, "invalid module %q or restore point %q", in.Module, in.Point)
	}
	if active := r.commandOnPoint(in.Point); active != nil {
		active.cancel(errors.New("the restore point was erased"))
		<-active.done
	}
	return struct{}{}, os.RemoveAll(r.pointDirectory(in.Module, in.Point))
}

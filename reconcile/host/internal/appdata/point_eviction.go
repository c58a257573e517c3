package appdata

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/host/internal/mirror"
)

const (
	// pointsDiskPercent is the share of the disk above which routine points are evicted.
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

// evictionOrder returns the routine points, oldest first, except that each module's newest follows all the others.
func evictionOrder(points []localPoint) []localPoint {
	routine := slices.DeleteFunc(slices.Clone(points), func(p localPoint) bool { return !p.routine })
	slices.SortStableFunc(routine, func(a, b localPoint) int { return a.written.Compare(b.written) })
	var older, newest []localPoint
	for i, p := range routine {
		if slices.ContainsFunc(routine[i+1:], func(later localPoint) bool { return later.module == p.module }) {
			older = append(older, p)
		} else {
			newest = append(newest, p)
		}
	}
	return append(older, newest...)
}

// evictPoints deletes routine points until all points fit in limit bytes, and the disk has room for another like the task's own.
// It returns their IDs.
func (t *task) evictPoints(limit int64) (evicted []string) {
	points := t.listPoints()
	var total, own int64
	for _, p := range points {
		if total += p.bytes; p.id == t.Point {
			own = p.bytes
		}
	}
	for _, p := range evictionOrder(points) {
		if total <= limit && mirror.CheckSpace(t.StateDir, own) == nil {
			break
		}
		if p.id != t.Point && t.commandOnPoint(p.id) == nil && os.RemoveAll(t.pointDirectory(p.module, p.id)) == nil {
			total, evicted = total-p.bytes, append(evicted, p.id)
		}
	}
	return evicted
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

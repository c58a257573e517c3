package appdata

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/mesh-control/mesh/internal/data/restic"
	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/protocol/written"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/host/internal/mirror"
)

// routineMarker is a file in each complete point of a deploy or of the schedule. It holds a [routineInfo], or nothing if an earlier release wrote it.
const routineMarker = "routine"

// routineInfo is what the eviction rule and later points must know about the point of a deploy.
type routineInfo struct {
	BeforeJob bool `json:"beforeJob"`         // it precedes a release job
	Empty     bool `json:"empty"`             // its parts have no content
	Periodic  bool `json:"periodic,omitzero"` // see [command.BackupIn.Periodic]
	Torn      bool `json:"torn,omitzero"`     // its files are not from one instant
	// Reusable names the parts whose files a later point can share.
	Reusable []string `json:"reusable,omitempty"`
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

// listEvictable returns the complete points of deploys, of the schedule and of written files. Those of removals and restores only expire.
func (r *Runner) listEvictable() (points []localPoint) {
	entries, _ := os.ReadDir(PointsPath(r.StateDir)) // the next point tries again
	for _, entry := range entries {
		module, id, _ := strings.Cut(entry.Name(), ".")
		dir := r.pointDirectory(module, id)
		info, err := entry.Info()
		if err != nil {
			continue
		}
		p := localPoint{module: module, id: id, time: info.ModTime()}
		switch marker := filepath.Join(dir, routineMarker); {
		case exists(marker):
			p.kind = routinePoint
			if files.ReadJSON(marker, &p.routineInfo) != nil {
				p.BeforeJob = true // most points of earlier releases were
			}
			if p.Periodic {
				p.kind = periodicPoint
			}
		case exists(filepath.Join(dir, writtenIndex)):
			p.readWrittenIndex(dir)
		default:
			continue
		}
		if p.kind != ignoredPoint { // there are many of those, with many files
			p.bytes, p.shared = measurePoint(dir)
		}
		points = append(points, p)
	}
	return points
}

// readWrittenIndex assumes that a point has data if its index is damaged.
func (p *localPoint) readWrittenIndex(dir string) {
	p.kind = writtenPoint
	var index written.Point
	if files.ReadJSON(filepath.Join(dir, writtenIndex), &index) != nil || len(index.Paths) == 0 {
		return
	}
	first := index.Paths[0]
	switch {
	case index.Ignored:
		p.kind = ignoredPoint
		p.series = first.Resource
		p.bytes = index.Bytes()
		p.time = index.Time // comparing its keys changes the directory's
	case first.Startup:
		p.series = "start-up files"
	}
}

// saveAndEvict writes a point. If the disk is full, it tries once more without the spare points that are no more valuable.
func (t *task) saveAndEvict(ctx context.Context, dir string) (command.BackupOut, error) {
	isFull := func(err error) bool {
		return errors.Is(err, mirror.ErrNoSpace) || errors.Is(err, restic.ErrFull) || errors.Is(err, syscall.ENOSPC)
	}
	expendable := routinePoint
	if t.Periodic {
		expendable = periodicPoint
	}
	out, err := t.savePoint(ctx, dir)
	if isFull(err) && t.evictPoints(expendable, 0) {
		out, err = t.savePoint(ctx, dir)
	}
	switch {
	case isFull(err), errors.Is(err, restic.ErrNotInstalled):
		return out, command.Refuse(command.Refused, "%v", err)
	case err != nil:
		return out, err
	case t.Routine, t.Periodic:
		hasContent := slices.ContainsFunc(out.Parts, func(part api.BackupPart) bool { return part.Bytes > 0 })
		isTorn := slices.ContainsFunc(out.Parts, func(part api.BackupPart) bool { return part.Live != "" })
		info := routineInfo{BeforeJob: t.BeforeJob, Empty: !hasContent, Periodic: t.Periodic, Torn: isTorn, Reusable: listReusable(out.Parts)}
		if err := files.WriteJSON(filepath.Join(dir, routineMarker), info); err != nil {
			return out, err
		}
	}
	t.evictPoints(routinePoint, t.pointsLimit())
	out.Evicted = t.takeEvicted()
	return out, nil
}

// EvictedPoints returns the IDs of the points that were deleted early, and that no command's result has reported yet.
func (r *Runner) EvictedPoints() (ids []string) {
	for id := range r.evicted.Range {
		ids = append(ids, id.(string))
	}
	slices.Sort(ids)
	return ids
}

func (r *Runner) takeEvicted() []string {
	ids := r.EvictedPoints()
	for _, id := range ids {
		r.evicted.Delete(id)
	}
	return ids
}

// evictPoints deletes the points of one kind, of the schedule and of ignored files that [selectEvictions] selects, except those in
// use. It reports whether there were any.
func (r *Runner) evictPoints(kind pointKind, share int64) (freed bool) {
	hasRoom := func(freed int64) bool { return mirror.CheckSpace(r.StateDir, -freed) == nil }
	for _, p := range selectEvictions(r.listEvictable(), share, hasRoom) {
		if (p.kind == kind || p.kind >= periodicPoint) && r.evict(p) {
			freed = true
		}
	}
	return freed
}

// DeleteSparePoints deletes the points that [selectForSpace] selects, and returns the bytes freed.
func (r *Runner) DeleteSparePoints(ctx context.Context, bytes int64, isFull bool) (freed int64) {
	_, spare := splitProtected(r.listEvictable())
	spare = slices.DeleteFunc(spare, func(p localPoint) bool { return r.commandOnPoint(p.id) != nil })
	gone := newPointSet(nil)
	for _, p := range selectForSpace(spare, bytes, isFull) {
		if ctx.Err() == nil && r.evict(p) {
			gone.add(p)
		}
	}
	_ = files.SyncDirectory(PointsPath(r.StateDir)) // otherwise ext4 frees the blocks a few seconds later
	return gone.exclusive
}

// evict deletes a point unless it is in use. One that cannot be deleted expires.
func (r *Runner) evict(p localPoint) (deleted bool) {
	if r.commandOnPoint(p.id) != nil {
		return false
	}
	if err := os.RemoveAll(r.pointDirectory(p.module, p.id)); err != nil {
		return false
	}
	r.evicted.Store(p.id, nil)
	return true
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
func (r *Runner) HandleErase(ctx context.Context, order command.Order) (any, error) {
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
	if err := os.RemoveAll(r.pointDirectory(in.Module, in.Point)); err != nil {
		return nil, err
	}
	return struct{}{}, r.dropKeptDatabases(ctx)
}

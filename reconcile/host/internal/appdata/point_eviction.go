package appdata

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/protocol/written"
	"github.com/mesh-control/mesh/internal/restic"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/host/internal/mirror"
)

// routineMarker is a file in each complete point of a deploy. It holds a [routineInfo], or nothing if an earlier release wrote it.
const routineMarker = "routine"

// routineInfo is what the eviction rule must know about the point of a deploy.
type routineInfo struct {
	BeforeJob bool `json:"beforeJob"` // it precedes a release job
	Empty     bool `json:"empty"`     // its parts have no content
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

// listEvictable returns the complete points of deploys and of written files. Those of removals and restores only expire.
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
		case exists(filepath.Join(dir, writtenIndex)):
			p.readWrittenIndex(dir)
		default:
			continue
		}
		if p.kind != ignoredPoint { // there are many of those, with many files
			p.bytes = files.DirectorySize(dir)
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

// saveAndEvict writes a point. If the disk is full, it tries once more without the spare points of deploys.
func (t *task) saveAndEvict(ctx context.Context, dir string) (command.BackupOut, error) {
	isFull := func(err error) bool {
		return errors.Is(err, mirror.ErrNoSpace) || errors.Is(err, restic.ErrFull) || errors.Is(err, syscall.ENOSPC)
	}
	out, err := t.savePoint(ctx, dir)
	if isFull(err) && t.evictPoints(routinePoint, 0) {
		out, err = t.savePoint(ctx, dir)
	}
	switch {
	case isFull(err), errors.Is(err, restic.ErrNotInstalled):
		return out, command.Refuse(command.Refused, "%v", err)
	case err != nil:
		return out, err
	case t.Routine:
		hasContent := slices.ContainsFunc(out.Parts, func(part api.BackupPart) bool { return part.Bytes > 0 })
		if err := files.WriteJSON(filepath.Join(dir, routineMarker), routineInfo{BeforeJob: t.BeforeJob, Empty: !hasContent}); err != nil {
			return out, err
		}
	}
	t.evictPoints(routinePoint, t.pointsLimit())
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

// evictPoints deletes the points of one kind, and of ignored files, that [selectEvictions] selects, except those in use.
// It reports whether there were any.
func (r *Runner) evictPoints(kind pointKind, share int64) (freed bool) {
	hasRoom := func(freed int64) bool { return mirror.CheckSpace(r.StateDir, -freed) == nil }
	for _, p := range selectEvictions(r.listEvictable(), share, hasRoom) {
		if (p.kind != kind && p.kind != ignoredPoint) || r.commandOnPoint(p.id) != nil {
			continue
		}
		if err := os.RemoveAll(r.pointDirectory(p.module, p.id)); err != nil {
			continue // it expires
		}
		r.evicted.Store(p.id, nil)
		freed = true
	}
	return freed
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

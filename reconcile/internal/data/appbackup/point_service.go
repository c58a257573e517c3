package appbackup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/docker/go-units"
	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/data/appbackup/survey"
	"github.com/mesh-control/mesh/reconcile/internal/release/restorepoint"
)

// Points implements [restorepoint.Service]. Each point is written by a run with the same ID.
type Points struct {
	// Config is the extension's. It is a pointer because it refers to the releases, which need a Points first.
	Config *Config
}

// deploySlot follows the module's name in the row of a deploy's run. Such a run thus neither waits for the module's backup nor
// makes the schedule skip it. It cannot overlap a restore or move, because those wait for the release.
const deploySlot = "/deploy"

func (r *run) isRoutine() bool { return r.Saving != nil && r.Saving.Budget > 0 }

// slot returns the name under which the run is stored and advanced. Each has one run in progress at most.
func (r *run) slot() string {
	if r.isRoutine() {
		return r.Module + deploySlot
	}
	return r.Module
}

// Start implements [restorepoint.Service].
func (points Points) Start(ctx context.Context, c *extension.Context, tx pgx.Tx, in restorepoint.Request) (string, error) {
	p, err := lockAndPlanLocally(ctx, &extension.MethodContext{Context: c, Tx: tx})
	if err != nil {
		return "", err
	}
	r := newRun(c, in.Module, api.RunPoint, in.By)
	r.ID, r.Saving = cmp.Or(in.ID, r.ID), &in
	switch {
	case in.Removal:
		if err := p.selectRemovedData(ctx, r.Saving); err != nil {
			return "", err
		}
	case len(in.Parts) == 0:
		in.Parts = slices.DeleteFunc(p.DeployedData(in.Module), func(part api.BackupPart) bool {
			return (in.Only != "" && in.Only != survey.DataKind(part)) || (in.Node != "" && in.Node != part.Node)
		})
	}
	if err := p.planPoint(r); err != nil {
		return "", err
	}
	if len(r.Plan) == 0 && !in.HasVersion {
		return "", nil
	}
	err = r.insert(ctx, c, tx)
	if api.HasCode(err, api.CodeConflict) {
		return "", restorepoint.ErrBusy
	}
	if err != nil {
		return "", err
	}
	if in.Removal { // the module has left its nodes, so its history is complete
		s := service{Config: *points.Config}
		if err := s.captureHistory(ctx, tx, in.Module, r.ID); err != nil {
			return "", err
		}
	}
	return r.ID, nil
}

// planPoint plans the steps that save the parts which the run has selected.
func (p *planner) planPoint(r *run) error {
	parts := slices.Concat(r.Saving.Parts, r.Saving.Leftovers)
	r.Plan = r.pointSteps(parts, false)
	return p.checkCanSave(parts)
}

func (p *planner) checkCanSave(parts []api.BackupPart) error {
	if err := p.CheckHostsCurrent(parts); err != nil {
		return err
	}
	for _, part := range parts {
		if err := p.CheckNodes(part.Node); err != nil {
			return err
		}
	}
	return nil
}

// Status implements [restorepoint.Service].
func (Points) Status(ctx context.Context, q extension.Queryer, id string) (status restorepoint.Status, err error) {
	runs, err := queryRuns(ctx, q, `WHERE id = $1`, id)
	if err != nil {
		return status, err
	}
	if len(runs) == 0 {
		return restorepoint.Status{Done: true, Failure: "restore point " + id + " is unknown"}, nil
	}
	r := runs[0]
	switch r.State {
	case api.RunRunning:
		if len(r.Plan) == 0 {
			return restorepoint.Status{Progress: "writing a restore point"}, nil
		}
		return restorepoint.Status{Progress: r.Plan[max(0, r.currentStep())].String()}, nil
	case api.RunFailed:
		return restorepoint.Status{Done: true, Failure: r.Message}, nil
	}
	points, err := readPoints(ctx, q, r.Module)
	if err != nil {
		return status, err
	}
	if i := slices.IndexFunc(points, func(point storedPoint) bool { return point.ID == id }); i >= 0 {
		status.Undo, status.Inconsistency = points[i].Undo, points[i].Inconsistency()
		status.Kept = strings.Join(append([]string{r.describeKept(points[i].Expires)}, r.Notes...), "; ")
	}
	for _, point := range points {
		if point.directory() == id && point.ID != id {
			status.Leftovers = append(status.Leftovers, "the unused "+survey.DescribeWithNodes(point.Parts)+" has its own restore point: "+point.Undo)
		}
	}
	status.Gap = r.describeLargeFiles()
	status.Done = true
	return status, nil
}

func (r *run) describeKept(expires time.Time) string {
	if len(r.Saved) == 0 {
		return "a restore point with its version, config and secrets stays until " + expires.Format(time.RFC3339)
	}
	return fmt.Sprintf("a restore point of up to %s stays on %s until %s",
		units.HumanSize(float64(totalBytes(r.Saved))), strings.Join(r.pointHosts(), ", "), expires.Format(time.RFC3339))
}

func totalBytes(parts []api.BackupPart) (total int64) {
	for _, part := range parts {
		total += part.Bytes
	}
	return total
}

// pointHosts returns the nodes that the run has told to write its point.
func (r *run) pointHosts() (nodes []string) {
	for _, s := range r.Plan {
		if s.writesPoint() && s.Command != "" && !slices.Contains(nodes, s.host()) {
			nodes = append(nodes, s.host())
		}
	}
	return nodes
}

// Count implements [restorepoint.Service].
func (Points) Count(ctx context.Context, q extension.Queryer, module string) (int, error) {
	points, err := readPoints(ctx, q, module)
	if err != nil {
		return 0, err
	}
	return len(points), nil
}

// Cancel implements [restorepoint.Service].
func (Points) Cancel(ctx context.Context, c *extension.Context, tx pgx.Tx, id, by string) error {
	runs, err := queryRuns(ctx, tx, `WHERE id = $1 AND ended_at IS NULL FOR UPDATE`, id)
	if err != nil {
		return err
	}
	if len(runs) == 0 {
		return nil
	}
	r := runs[0]
	r.CancelledBy = by
	return errors.Join(r.save(ctx, tx), c.Work.Enqueue(ctx, tx, workAdvance, r.slot(), time.Time{}))
}

// finishPoint deletes the remains of an incomplete point, which also stops a host that is still writing it, and wakes the requester.
func (r runner) finishPoint(ctx context.Context, tx pgx.Tx) error {
	if !r.HasPoint {
		if err := eraseOnNodes(ctx, r.c, tx, command.ErasePointIn{Module: r.Module, Point: r.ID}, r.pointHosts(), r.By); err != nil {
			return err
		}
	}
	if r.Saving == nil || r.Saving.WakeKind == "" {
		return nil
	}
	return r.c.Work.Enqueue(ctx, tx, r.Saving.WakeKind, r.Saving.WakeKey, time.Time{})
}

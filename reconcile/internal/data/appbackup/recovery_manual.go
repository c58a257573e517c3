package appbackup

import (
	"context"
	"maps"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/data/appbackup/recovery"
	"github.com/mesh-control/mesh/reconcile/internal/data/appbackup/survey"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/moduledata"
	"github.com/mesh-control/mesh/reconcile/internal/model/parts"
	"github.com/mesh-control/mesh/reconcile/internal/release/delivery"
	"github.com/mesh-control/mesh/schema"
)

// markReplaced holds back the modules whose data was on a node, after a recovery from a file.
func markReplaced(ctx context.Context, c *extension.Context, tx pgx.Tx, state *recovery.Progress, node string) error {
	if err := state.MarkReplaced(ctx, c, tx, node); err != nil {
		return err
	}
	if err := forgetLostPoints(ctx, tx, state); err != nil {
		return err
	}
	return saveRecovery(ctx, tx, state)
}

// detectReplacedNode notices a further lost node, which joins as an empty machine. No push can precede this report.
func detectReplacedNode(ctx context.Context, c *extension.Context, tx pgx.Tx, report schema.Report) error {
	if recovery.HasSurvived(parts.Node{Report: report}) {
		return nil
	}
	last, err := delivery.ReadPushed(ctx, tx, report.Node)
	if err != nil {
		return err
	}
	if !last.Restored {
		return nil
	}
	if err := inventory.LockAssignments(ctx, tx); err != nil {
		return err
	}
	state, err := readProgress(ctx, tx)
	if err != nil {
		return err
	}
	if !state.Manual || state.IsReplaced(report.Node) {
		return nil
	}
	return markReplaced(ctx, c, tx, state, report.Node)
}

// cancelStopsOfComplete follows a restore or adoption, and returns the modules that the next push starts.
func cancelStopsOfComplete(ctx context.Context, c *extension.Context, tx pgx.Tx) ([]string, error) {
	seen, err := readProgress(ctx, tx)
	if err != nil {
		return nil, err
	}
	if !seen.Manual || len(seen.Modules) == 0 {
		return nil, nil
	}
	if err := inventory.LockAssignments(ctx, tx); err != nil {
		return nil, err
	}
	state, err := readProgress(ctx, tx)
	if err != nil {
		return nil, err
	}
	modules, err := state.CancelStopsOfComplete(ctx, c, tx)
	if err != nil {
		return nil, err
	}
	return modules, saveRecovery(ctx, tx, state)
}

// awaitedSQL selects the kinds of lost data by module, if release 0.6 has recovered the mesh from a file.
const awaitedSQL = `SELECT awaited FROM mesh.backup_settings WHERE awaited IS NOT NULL`

// convertAwaited holds back the modules of [awaitedSQL], and clears that record. Like release 0.6, it ignores those that are
// not in use, or are excluded from the schedule.
func convertAwaited(ctx context.Context, c *extension.Context, tx pgx.Tx) error {
	if err := inventory.LockAssignments(ctx, tx); err != nil {
		return err
	}
	awaited, err := store.Value[map[string][]string](ctx, tx,
		"read the modules that wait for their data", `SELECT coalesce((`+awaitedSQL+`), '{}')`)
	if err != nil {
		return err
	}
	current, err := readOptionalSettings(ctx, tx)
	if err != nil {
		return err
	}
	data, err := survey.Take(ctx, tx)
	if err != nil {
		return err
	}
	holds, err := moduledata.Holds(ctx, tx)
	if err != nil {
		return err
	}
	if len(holds) > len(data.Removals) { // a restore or move prevents the stops, so the next sweep tries again
		return nil
	}
	stored, err := readProgress(ctx, tx)
	if err != nil {
		return err
	}
	state := stored
	if !stored.Manual { // a recovery from a target would restore the data unasked
		state = recovery.NewManual(c, &recovery.Progress{})
	}
	for _, module := range slices.Sorted(maps.Keys(awaited)) {
		if len(awaited[module]) == 0 || len(data.Assigned[module]) == 0 || current.excludes(module) {
			continue
		}
		if err := state.StopWithoutData(ctx, c, tx, data, module, awaited[module]); err != nil {
			return err
		}
	}
	if err := store.Exec(ctx, tx, "clear the modules that wait for their data", `UPDATE mesh.backup_settings SET awaited = NULL`); err != nil {
		return err
	}
	if stored.IsFromTarget() {
		return nil
	}
	if current.Next == nil {
		if err := (recoveryBackups{}).ResumeSchedule(ctx, tx, c.Clock.Now()); err != nil {
			return err
		}
	}
	return saveRecovery(ctx, tx, state)
}

package releases

import (
	"context"
	"fmt"
	"slices"
	"strconv"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
)

// undoRequest returns the assignments that a failed release's request has changed to the version that still runs.
// Otherwise the next deploy would repeat the change unasked.
func (r *runner) undoRequest(ctx context.Context) error {
	undone := r.findStep(api.StepReplica, api.StepDone) == nil || slices.ContainsFunc(r.Plan, func(s step) bool { return s.Kind == api.StepRestore })
	if r.Counts != nil && undone {
		return r.restoreCounts(ctx, r.ext, r.tx)
	}
	changedAssignments := r.Kind == api.ReleaseRollback || len(r.Settings) > 0 || r.Returned != nil
	if !changedAssignments || len(r.versions.Before) == 0 || r.committed() {
		return nil
	}
	refused, err := r.attempt(ctx, func(tx pgx.Tx) error {
		if r.Kind == api.ReleaseRollback {
			return r.undoRollback(ctx, tx)
		}
		if r.Returned != nil {
			if err := r.Returned.Undo(ctx, r.ext, tx, r.Module); err != nil {
				return err
			}
		}
		return editAssignments(ctx, tx, r.Module, r.restoreSettings)
	})
	if err != nil {
		return err
	}
	if refused != "" {
		r.Warnings = append(r.Warnings, "the assignments keep the version that failed: "+refused)
	}
	return inventory.InvalidateUsers(ctx, r.ext, r.tx, r.Module)
}

// restoreSettings leaves alone a setting that someone has changed again since the request.
func (r *release) restoreSettings(a *api.Assignment) error {
	before := r.versions.Before.Pick(a.Node).Settings
	tried := r.versions.After.Pick(a.Node).Settings
	for _, name := range r.Settings {
		previous := describeSetting(before, name)
		if current := describeSetting(a.Settings, name); current != describeSetting(tried, name) || current == previous {
			continue
		}
		delete(a.Settings, name)
		if value, wasSet := before[name]; wasSet {
			a.Settings[name] = value
		}
		r.Warnings = distinct(append(r.Warnings,
			fmt.Sprintf("the setting %s stays %s; to try the change again, repeat the command with --retry", name, previous)))
	}
	return nil
}

func describeSetting(settings map[string]string, name string) string {
	if value, isSet := settings[name]; isSet {
		return strconv.Quote(value)
	}
	return "unset"
}

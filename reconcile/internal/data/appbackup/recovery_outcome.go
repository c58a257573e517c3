package appbackup

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/data/appbackup/recovery"
)

// recoveryEvent reports a recovery that has ended, with the outcome of each module.
func recoveryEvent(state *recovery.Progress) extension.Event {
	run := state.Status()
	data := map[string]any{"run": run.ID, "kind": run.Kind, "backup": "", "by": run.By, "message": run.Message}
	event := extension.Event{Type: "backup.failed", Subject: extension.Resource{Type: "module", ID: api.MeshBackups}, Data: data}
	if run.State == api.RunSucceeded {
		event.Type = "backup.succeeded"
		data["message"] = "its state is as of " + state.BackupTime.UTC().Format(time.RFC3339) + describeOutcomes(run.Steps)
	}
	return event
}

// maxOutcomes keeps the alert of a large mesh readable.
const maxOutcomes = 20

func describeOutcomes(steps []api.BackupStep) string {
	var text strings.Builder
	for _, s := range steps[:min(len(steps), maxOutcomes)] {
		text.WriteString("; " + s.Description)
	}
	if len(steps) > maxOutcomes {
		text.WriteString("; mesh status shows the others")
	}
	return text.String()
}

// forgetLostPoints takes the parts on the nodes that a recovery has replaced out of the restore points, and unlists those that have no
// other.
func forgetLostPoints(ctx context.Context, tx pgx.Tx, state *recovery.Progress) error {
	points, err := queryPoints(ctx, tx, `(point->>'time')::timestamptz < $1`, state.Started)
	if err != nil {
		return err
	}
	for _, point := range points {
		if !slices.ContainsFunc(point.hosts(), state.IsReplaced) {
			continue
		}
		point.Parts = slices.DeleteFunc(point.Parts, func(part api.BackupPart) bool { return state.IsReplaced(point.hostOf(part)) })
		err := store.Exec(ctx, tx, "unlist the lost parts of restore point "+point.ID, `
WITH unlisted AS (DELETE FROM mesh.restore_points WHERE id = $1 AND $3)
UPDATE mesh.restore_points SET point = $2 WHERE id = $1 AND NOT $3`, point.ID, point.RestorePoint, len(point.Parts) == 0)
		if err != nil {
			return err
		}
	}
	return nil
}

package appbackup

import (
	"context"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/internal/data/appbackup/survey"
)

// recordStep makes the saved parts a backup.
type recordStep struct{ hostStep }

func (recordStep) describe(s step) string { return "record the backup" + s.on() }

func (recordStep) record(ctx context.Context, tx pgx.Tx, r runner, _ step, out command.BackupOut) error {
	if err := r.checkClaim(out); err != nil {
		return err
	}
	r.note(out.Notes...)
	earlier, err := readBackups(ctx, tx, r.Module)
	if err != nil {
		return err
	}
	if err := r.recordGaps(ctx, tx, earlier, out.Notes); err != nil {
		return err
	}
	if err := r.recordEmptied(ctx, tx, earlier); err != nil {
		return err
	}
	return storeBackups(ctx, tx, r.Module, slices.Insert(earlier, 0, api.DataBackup{ID: r.ID, Time: r.Started, Parts: r.Saved}))
}

// checkNothingVanished fails a backup that lacks a part which the module still declares and the previous backup has.
// Such backups would make the complete ones expire.
func (r runner) checkNothingVanished(ctx context.Context, tx pgx.Tx) error {
	earlier, err := readBackups(ctx, tx, r.Module)
	if err != nil {
		return err
	}
	if len(earlier) == 0 || r.Module == api.MeshBackups { // its state is worth recording without the other parts
		return nil
	}
	for _, s := range r.Plan {
		for _, part := range s.Parts {
			if s.Action == command.BackupSave.Name && survey.IndexOfPart(r.Saved, part) < 0 && survey.IndexOfPart(earlier[0].Parts, part) >= 0 {
				return failure(fmt.Sprintf("%s on %s has disappeared since the last backup; restore or recreate it", part, part.Node))
			}
		}
	}
	return r.checkNoExtraVanished(earlier[0])
}

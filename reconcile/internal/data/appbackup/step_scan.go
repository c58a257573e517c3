package appbackup

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/backupindex"
)

// scanStep reads the list of a module's backups from the target.
type scanStep struct{ hostStep }

func (scanStep) describe(s step) string { return "list the backups" + s.on() }

func (scanStep) record(ctx context.Context, tx pgx.Tx, r runner, s step, out command.BackupOut) error {
	r.note(out.Notes...)
	r.ReplacedBy = out.ReplacedBy
	for i := range out.Backups {
		out.Backups[i].Parts = backupindex.Nest(out.Backups[i].Parts)
		out.Backups[i].Location = "" // the stored list names only retired locations
	}
	backups, err := r.withRetired(ctx, tx, s, out.Backups)
	if err != nil {
		return err
	}
	return storeListing(ctx, tx, r.Module, backups)
}

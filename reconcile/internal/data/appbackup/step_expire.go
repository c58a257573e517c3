package appbackup

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/command"
)

// expireStep applies the retention, and lists the backups that remain.
type expireStep struct{ scanStep }

func (expireStep) describe(s step) string {
	if s.KeepAll {
		return "delete incomplete backups" + s.on()
	}
	return "delete expired and incomplete backups" + s.on()
}

func (k expireStep) record(ctx context.Context, tx pgx.Tx, r runner, s step, out command.BackupOut) error {
	if err := r.checkClaim(out); err != nil {
		return err
	}
	return k.scanStep.record(ctx, tx, r, s, out)
}

func (expireStep) failureRule() failureRule { return failureRule{cleansUp: true, undoesLast: true} }

package appbackup

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/command"
)

// prepareStep creates a repository at a new target or for a new key, or checks its password.
type prepareStep struct{ hostStep }

func (prepareStep) describe(s step) string { return "open the target" + s.on() }

func (prepareStep) record(_ context.Context, _ pgx.Tx, r runner, s step, out command.BackupOut) error {
	if out.TargetIsLocal {
		r.LocalTo = s.Node
	}
	return nil
}

package appbackup

import (
	"context"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
)

// swapStep exchanges the present data with the staged parts.
type swapStep struct{ hostStep }

func (swapStep) describe(s step) string { return "replace " + api.DescribeParts(s.Parts) + s.on() }

func (swapStep) record(ctx context.Context, tx pgx.Tx, r runner, s step, _ command.BackupOut) error {
	if slices.ContainsFunc(r.Plan, func(next step) bool { return next.Action == s.Action && next.State == "" }) {
		return nil
	}
	return r.markArrived(ctx, tx)
}

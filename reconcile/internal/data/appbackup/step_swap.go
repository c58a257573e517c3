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

// restoredParts returns the data that a restore replaces, each part with the node that gets it.
func (r *run) restoredParts() (parts []api.BackupPart) {
	for _, s := range r.Plan {
		if r.Kind != api.RunRestore || s.Action != command.RestoreSwap.Name {
			continue
		}
		for _, part := range s.Parts {
			part.Node = s.Node
			parts = append(parts, part)
		}
	}
	return parts
}

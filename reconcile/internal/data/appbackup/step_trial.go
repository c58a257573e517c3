package appbackup

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
)

// trialStep restores parts into scratch space. Without parts, it interrupts a trial.
type trialStep struct{ hostStep }

func (trialStep) describe(s step) string {
	if len(s.Parts) == 0 {
		return "stop the trial" + s.on()
	}
	return "try " + api.DescribeParts(s.Parts) + s.on()
}

func (trialStep) failureRule() failureRule { return failureRule{cleansUp: true} }

func (trialStep) record(_ context.Context, _ pgx.Tx, r runner, _ step, out command.BackupOut) error {
	r.Notes = append(r.Notes, out.Notes...)
	r.Trial.Failed = append(r.Trial.Failed, out.Trial.Failed...)
	r.Trial.Skipped = append(r.Trial.Skipped, out.Trial.Skipped...)
	return nil
}

package appbackup

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/internal/release/releases"
)

// saveStep writes parts to the target, or to a restore point.
type saveStep struct{ hostStep }

func (saveStep) describe(s step) string {
	if len(s.Parts) == 0 {
		return "open the target" + s.on()
	}
	object := api.DescribeParts(s.Parts)
	if s.Point != "" {
		object += " to a restore point"
	}
	if s.DumpOnly {
		return "dump " + object + " to the disk" + s.on()
	}
	if s.Precopy {
		return "pre-copy " + object + s.on()
	}
	return "back up " + object + s.on()
}

func (k saveStep) advance(ctx context.Context, tx pgx.Tx, r runner, s *step) error {
	if r.Kind == api.RunBackup && !r.hasStarted() {
		waits, err := releases.MayChangeData(ctx, tx, r.Module)
		if err != nil {
			return err
		}
		if waits {
			s.State = api.StepRunning
			r.Message = "waiting for a release that may change the data"
			return nil
		}
		r.Message = ""
	}
	return k.hostStep.advance(ctx, tx, r, s)
}

func (saveStep) record(ctx context.Context, tx pgx.Tx, r runner, s step, out command.BackupOut) error {
	if err := r.checkClaim(out); err != nil {
		return err
	}
	if err := forgetEvicted(ctx, r.c, tx, s.host(), out.Evicted); err != nil {
		return err
	}
	if s.DumpOnly {
		r.useDumps(s, out.Parts)
	}
	if s.Precopy {
		return nil
	}
	saved, err := r.repeatTornFiles(ctx, tx, s, out.Parts)
	if err != nil {
		return err
	}
	r.Saved = append(r.Saved, saved...)
	r.LongestPause = max(r.LongestPause, out.PausedMillis)
	if !s.writesPoint() {
		return updateLocalTarget(ctx, tx, s.host(), out.TargetIsLocal)
	}
	r.note(out.Notes...)
	r.LeftOut = append(r.LeftOut, out.LeftOut...)
	return r.recordPoint(ctx, tx, r.restoreReason())
}

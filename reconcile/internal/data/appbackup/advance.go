package appbackup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/moduledata"
)

// runner advances one run within one transaction.
type runner struct {
	*service
	*run
	c      *extension.Context
	target api.BackupTargetIn
}

// advance takes a module's run as far as it can go. A finished command wakes it; everything else is polled.
func (s *service) advance(ctx context.Context, work *extension.Run, module string) (string, error) {
	seen, err := activeRun(ctx, work.Store, module, "")
	if err != nil {
		return "", err
	}
	if seen == nil {
		return extension.Done, nil
	}
	secret := currentTarget
	if seen.Kind == api.RunTarget {
		secret = pendingTarget
	}
	r, outcome := runner{service: s, c: work.Context}, extension.Done
	if !seen.isLocal() && seen.Upload == nil {
		if r.target, err = loadTarget(ctx, work.Context, secret); err != nil {
			return "", err
		}
	}
	err = work.Tx(ctx, func(tx pgx.Tx) (err error) {
		if r.run, err = activeRun(ctx, tx, module, "FOR UPDATE"); r.run == nil {
			return err
		}
		r.c = moduledata.AsHolder(work.Context, r.ID)
		if err := r.advanceSteps(ctx, tx); err != nil {
			return fmt.Errorf("advance the %s of %s: %w", r.Kind, module, err)
		}
		if i := r.currentStep(); i >= 0 && r.Plan[i].Command == "" {
			outcome = extension.SyncAgain
		}
		return r.save(ctx, tx)
	})
	return outcome, err
}

func (r runner) advanceSteps(ctx context.Context, tx pgx.Tx) error {
	if r.Request != nil {
		if waiting, err := r.planWhenReady(ctx, tx); err != nil || waiting {
			return err
		}
	}
	if len(r.Scan.Commands) > 0 {
		waiting, err := r.planAfterScan(ctx, tx)
		if err != nil {
			return err
		}
		if waiting {
			return nil
		}
	}
	for i := r.currentStep(); i >= 0; i = r.currentStep() {
		s := r.Plan[i] // a copy, so that a refusal leaves no trace of a rolled-back start
		version := r.Version
		err := pgx.BeginFunc(ctx, tx, func(tx pgx.Tx) error { return r.advanceStep(ctx, tx, &s) })
		var refusal *api.Error
		switch {
		case errors.As(err, &refusal): // trying again would not help
			r.Plan[i].Optional, r.Version = s.Optional, version
			r.fail(i, describeRefusal(refusal))
		case err != nil:
			return err
		default:
			if r.Plan[i] = s; s.State == api.StepRunning {
				return nil
			}
			continue
		}
		if err := r.interrupt(ctx, tx, r.Plan[i]); err != nil {
			return err
		}
	}
	return r.finish(ctx, tx)
}

// advanceStep starts a step or checks it. An [api.Error] fails the step.
func (r runner) advanceStep(ctx context.Context, tx pgx.Tx, s *step) error {
	starting := s.Action == actionStart && len(s.Releases) > 0 // a replica may already be serving the new data
	if r.CancelledBy != "" && r.Failure == "" && !s.Optional && !starting {
		return failure("cancelled by " + r.CancelledBy)
	}
	return s.kind().advance(ctx, tx, r, s)
}

// interrupt ends what a failed step has started.
func (r runner) interrupt(ctx context.Context, tx pgx.Tx, s step) error {
	for _, id := range s.Releases {
		if err := r.Releases.Abort(ctx, tx, id); err != nil {
			return err
		}
	}
	if s.Command == "" {
		return nil
	}
	return r.c.Commands.Cancel(ctx, tx, s.Command)
}

func failure(message string) error { return &api.Error{Code: api.CodeConflict, Message: message} }

func describeRefusal(refusal *api.Error) string {
	return strings.TrimSuffix(refusal.Message+"; "+refusal.Remedy, "; ")
}

func (r runner) finish(ctx context.Context, tx pgx.Tx) error {
	r.State, r.Message = api.RunSucceeded, store.SanitizeText(r.Failure)
	if r.Failure != "" {
		r.State = api.RunFailed
	} else if shortfall := r.describeShortfall(); shortfall != "" {
		r.State = api.RunFailed
		done := "restored"
		if r.Kind == api.RunMove {
			done = "moved"
		}
		r.Message = store.SanitizeText("the data is " + done + ", but " + shortfall)
	}
	if err := r.recordResultInReleases(ctx, tx); err != nil {
		return err
	}
	if err := r.recordReplacement(ctx, tx); err != nil {
		return err
	}
	if r.By == scheduleCaller { // the next one may be waiting for its nodes
		if err := r.c.Work.Enqueue(ctx, tx, workSweep, "all", time.Time{}); err != nil {
			return err
		}
	}
	switch r.Kind {
	case api.RunBackup:
		if r.hasFoundNoData() {
			r.Backup = ""
			if r.NeedsData {
				r.State = api.RunFailed
				r.Message = noDataError(r.Module).Message
			}
			return nil
		}
		if err := r.finishPoint(ctx, tx); err != nil {
			return err
		}
		if r.GaveWay {
			return resumeDue(ctx, tx, r.Module)
		}
		if r.Failure == "" {
			r.concludeBackup()
		}
		if err := r.updateDue(ctx, tx); err != nil {
			return err
		}
	case api.RunTrial:
		r.concludeTrial()
	case api.RunScan:
		r.addToMessage(r.Notes)
		return nil
	case api.RunPoint:
		if len(r.Plan) == 0 { // the point has only a version, so no step has listed it
			if err := r.recordPoint(ctx, tx, r.Saving.Reason); err != nil {
				return err
			}
		}
		return r.finishPoint(ctx, tx)
	case api.RunDeletion:
		r.addToMessage(r.Notes)
		return errors.Join(r.finishPoint(ctx, tx), moduledata.Release(ctx, tx, r.ID))
	case api.RunTarget:
		return r.finishTarget(ctx, tx)
	case api.RunRestore, api.RunMove:
		if err := errors.Join(r.finishPoint(ctx, tx), r.finishChange(ctx, tx)); err != nil {
			return err
		}
	}
	return r.c.Events.Publish(ctx, tx, r.outcomeEvent())
}

// concludeBackup fails a backup that is torn or may be incomplete. What it has saved stays listed, because that is better than nothing.
func (r *run) concludeBackup() {
	r.Message = api.DataBackup{ID: r.ID, Parts: r.Saved}.Inconsistency()
	if torn := r.describeTornFiles(); torn != "" {
		r.State = api.RunFailed
		r.Message = torn
	}
	if (r.ScanFailed || r.FileGap != "") && r.By != scheduleCaller { // the schedule would repeat it, to no effect
		r.State = api.RunFailed
	}
	if r.isLocalBackup() && !r.HasPoint && r.By != scheduleCaller {
		r.State = api.RunFailed
		r.Message = nothingSaved
	}
	r.addToMessage(r.Notes)
}

// finishChange ends the hold of a restore or move, and adds to its message what the operator must know or do.
func (r runner) finishChange(ctx context.Context, tx pgx.Tx) error {
	if err := r.syncSecrets(ctx, tx); err != nil { // a module that stays stopped has had no release for that
		return err
	}
	stopped, stoppedErr := inventory.Stopped(ctx, tx)
	incomplete, err := moduledata.ReadIncomplete(ctx, tx)
	if err := errors.Join(stoppedErr, err); err != nil {
		return err
	}
	missing := incomplete[r.Module]
	if (r.revertFailed() && !r.replacesUnusedVolume()) || r.leftWithoutData() {
		missing = append(missing, r.replacedKinds()...)
		if err := setMissing(ctx, r.c, tx, r.Module, missing); err != nil {
			return err
		}
	}
	if err := moduledata.Release(ctx, tx, r.ID); err != nil {
		return err
	}
	toPush, err := cancelStopsOfComplete(ctx, r.c, tx)
	if err != nil {
		return err
	}
	switch {
	case slices.Contains(toPush, r.Module):
		r.Advice = "mesh push --behind starts " + strings.Join(toPush, " and ")
	case slices.Contains(stopped, r.Module) && !r.Recovers:
		r.Advice = r.stoppedAdvice(len(missing) > 0)
	}
	r.addToMessage(append(slices.Clip(r.Notes), r.Advice))
	return nil
}

func (r *run) addToMessage(notes []string) {
	r.Message = strings.Trim(r.Message+"; "+store.SanitizeText(strings.Join(notes, "; ")), "; ")
}

func (r *run) outcomeEvent() extension.Event {
	subject := extension.Resource{Type: "module", ID: r.Module}
	data := map[string]any{"run": r.ID, "kind": r.Kind, "backup": r.Backup, "by": r.By, "message": r.Message}
	if r.State == api.RunSucceeded {
		return extension.Event{Type: "backup.succeeded", Subject: subject, Data: data}
	}
	if r.status().Skipped {
		return extension.Event{Type: "backup.skipped", Subject: subject, Data: data}
	}
	if r.CancelledBy != "" {
		data["cancelledBy"] = r.CancelledBy
	}
	data["dataInPlace"] = r.status().DataInPlace
	return extension.Event{Type: "backup.failed", Subject: subject, Data: data}
}

package appbackup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/jobs"
	"github.com/mesh-control/mesh/reconcile/inventory"
)

// runner advances one run within one transaction.
type runner struct {
	*service
	*run
	c      *extension.Context
	target api.BackupTargetIn
}

// advance takes a module's run as far as it can go. A finished command wakes it; a release is polled.
func (s *service) advance(ctx context.Context, work *extension.Run, module string) (string, error) {
	seen, err := activeRun(ctx, work.Store, module, "")
	if seen == nil {
		return extension.Done, err
	}
	secret := currentTarget
	if seen.Kind == api.RunTarget {
		secret = pendingTarget
	}
	r, outcome := runner{service: s, c: work.Context}, extension.Done
	if r.target, err = loadTarget(ctx, work.Context, secret); err != nil {
		return "", err
	}
	err = work.Tx(ctx, func(tx pgx.Tx) (err error) {
		if r.run, err = activeRun(ctx, tx, module, "FOR UPDATE"); r.run == nil {
			return err
		}
		if err := r.advanceSteps(ctx, tx); err != nil {
			return fmt.Errorf("advance the %s of %s: %w", r.Kind, module, err)
		}
		if i := r.currentStep(); i >= 0 && len(r.Plan[i].Releases) > 0 {
			outcome = extension.SyncAgain
		}
		return r.save(ctx, tx)
	})
	return outcome, err
}

func (r runner) advanceSteps(ctx context.Context, tx pgx.Tx) error {
	for i := r.currentStep(); i >= 0; i = r.currentStep() {
		s := r.Plan[i] // a copy, so that a refusal leaves no trace of a rolled-back start
		err := pgx.BeginFunc(ctx, tx, func(tx pgx.Tx) error { return r.advanceStep(ctx, tx, &s) })
		var refusal *api.Error
		switch {
		case errors.As(err, &refusal): // trying again would not help
			r.fail(i, strings.TrimSuffix(refusal.Message+"; "+refusal.Remedy, "; "))
		case err != nil:
			return err
		default:
			if r.Plan[i] = s; s.State == api.StepRunning {
				return nil
			}
			continue
		}
		if s.Command != "" {
			if err := r.c.Commands.Cancel(ctx, tx, s.Command); err != nil {
				return err
			}
		}
	}
	return r.finish(ctx, tx)
}

// advanceStep starts a step or checks it. An [api.Error] fails the step.
func (r runner) advanceStep(ctx context.Context, tx pgx.Tx, s *step) error {
	switch {
	case len(s.Releases) > 0:
		return checkReleases(ctx, tx, s)
	case s.Node == "":
		return r.startReleases(ctx, tx, s)
	case r.CancelledBy != "" && r.Failure == "" && !s.Optional:
		return failure("cancelled by " + r.CancelledBy)
	case s.Command == "":
		return r.sendCommand(ctx, tx, s)
	}
	return r.checkCommand(ctx, tx, s)
}

func failure(message string) error { return &api.Error{Code: api.CodeConflict, Message: message} }

func (r runner) startReleases(ctx context.Context, tx pgx.Tx, s *step) error {
	if s.Action == actionRelocate {
		if err := r.relocate(ctx, r.c, tx, s.Move); err != nil {
			return err
		}
	}
	for _, module := range s.Modules {
		if err := inventory.SetStopped(ctx, r.c, tx, module, s.Action != actionStart); err != nil {
			return err
		}
		id, err := r.c.Workflows.Start(ctx, tx, api.WorkflowRelease, api.ReleaseWorkflow{
			Module: module, Kind: api.ReleaseScale, By: r.By, Reason: s.Action + " for the " + r.Kind + " of " + r.Module, WithData: true,
		})
		if err != nil {
			return err
		}
		s.Releases = append(s.Releases, id)
	}
	s.State = api.StepRunning
	return nil
}

// checkReleases completes a step when its releases have succeeded, and no job of a stopped module can write any more.
func checkReleases(ctx context.Context, tx pgx.Tx, s *step) error {
	var failed error
	for _, id := range s.Releases {
		var release api.Release
		switch err := tx.QueryRow(ctx, `SELECT status FROM mesh.releases WHERE id = $1::text::bigint`, id).Scan(&release); {
		case err != nil:
			return fmt.Errorf("read release %s: %w", id, err)
		case !release.Done():
			return nil
		case release.State != api.ReleaseSucceeded:
			failed = failure(release.Message)
		}
	}
	if failed != nil {
		return failed
	}
	active, err := jobs.ActiveModules(ctx, tx)
	if err != nil {
		return err
	}
	for node, modules := range active {
		relocatesFromOtherNode := s.Action == actionRelocate && node != s.Move.From
		waitsForJob := s.Action == actionStop || relocatesFromOtherNode
		if waitsForJob && slices.ContainsFunc(modules, func(module string) bool { return slices.Contains(s.Modules, module) }) {
			return nil
		}
	}
	s.State = api.StepDone
	return nil
}

func (r runner) finish(ctx context.Context, tx pgx.Tx) error {
	r.State, r.Message = api.RunSucceeded, store.SanitizeText(r.Failure)
	if r.Failure != "" {
		r.State = api.RunFailed
	} else if len(r.Warnings) > 0 {
		done := "restored"
		if r.Kind == api.RunMove {
			done = "moved"
		}
		r.Message = store.SanitizeText("the data is " + done + ", but a later step failed: " + strings.Join(r.Warnings, "; then "))
	}
	switch r.Kind {
	case api.RunScan:
		return nil
	case api.RunTarget:
		if r.Failure == "" {
			if err := adoptTarget(ctx, r.c, tx, r.target); err != nil {
				return err
			}
		}
		return r.c.Secrets.Delete(ctx, tx, pendingTarget)
	case api.RunRestore, api.RunMove:
		stopped, err := inventory.Stopped(ctx, tx)
		if err != nil {
			return err
		}
		if slices.Contains(stopped, r.Module) {
			r.Message = strings.TrimPrefix(r.Message+"; "+r.stoppedAdvice(), "; ")
		}
	}
	return r.c.Events.Publish(ctx, tx, r.outcomeEvent())
}

func (r *run) outcomeEvent() extension.Event {
	subject := extension.Resource{Type: "module", ID: r.Module}
	data := map[string]any{"run": r.ID, "kind": r.Kind, "backup": r.Backup, "by": r.By, "message": r.Message}
	if r.State == api.RunSucceeded {
		return extension.Event{Type: "backup.succeeded", Subject: subject, Data: data}
	}
	return extension.Event{Type: "backup.failed", Subject: subject, Data: data}
}

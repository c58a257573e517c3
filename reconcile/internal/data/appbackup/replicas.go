package appbackup

import (
	"context"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/internal/data/appbackup/survey"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/release/delivery"
	"github.com/mesh-control/mesh/reconcile/internal/release/releases"
)

// startReleases begins a step that stops, starts or relocates modules.
func (r runner) startReleases(ctx context.Context, tx pgx.Tx, s *step) error {
	if s.Action == actionRelocate {
		if err := r.relocate(ctx, r.c, tx, *s); err != nil {
			return err
		}
		if r.Kind == api.RunRestore && !s.Move.Back {
			if err := markRestored(ctx, tx, s.Move); err != nil {
				return err
			}
		}
	}
	if s.Origin.Module != "" {
		if err := r.declareOrigin(ctx, tx, s.Origin); err != nil {
			return err
		}
	}
	if err := r.keepRestoredPaths(ctx, tx); err != nil {
		return err
	}
	if err := r.prepareRelease(ctx, tx, *s); err != nil {
		return err
	}
	for _, module := range s.Modules {
		if err := inventory.SetStopped(ctx, r.c, tx, module, s.Action != actionStart); err != nil {
			return err
		}
		in := releases.Restore{ReleaseWorkflow: api.ReleaseWorkflow{
			Module: module, Kind: api.ReleaseScale, By: r.By, Reason: s.Action + " for the " + r.status().DescribeKind() + " of " + r.Module, WithData: true,
		}, Run: r.describeForReleases()}
		if module == r.Module {
			in.Versions = r.Version.Pinned
		}
		id, err := r.Releases.Start(ctx, tx, api.WorkflowRelease, in)
		if err != nil {
			return err
		}
		s.Releases = append(s.Releases, id)
	}
	s.State = api.StepRunning
	return nil
}

func (r *run) describeForReleases() api.ReleaseRun {
	described := api.ReleaseRun{ID: r.ID, Module: r.Module, Kind: r.status().DescribeKind(), State: r.State, Message: r.Message}
	if described.Kind == api.RunRestore {
		described.Backup = r.Backup
	}
	return described
}

// recordResultInReleases gives the history the result of a run that has ended.
func (r *run) recordResultInReleases(ctx context.Context, tx pgx.Tx) error {
	var ids []string
	for _, s := range r.Plan {
		ids = append(ids, s.Releases...)
	}
	return releases.FinishRun(ctx, tx, ids, r.describeForReleases())
}

// checkReleases ends a step once its releases have ended.
func (r runner) checkReleases(ctx context.Context, tx pgx.Tx, s *step) (err error) {
	var steps []api.ReleaseStep
	var failed error
	var notes []string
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
		saved, err := releases.DescribeWrittenPoints(ctx, tx, release, r.restoredParts()...)
		if err != nil {
			return err
		}
		steps, notes = append(steps, release.Steps...), append(notes, saved...)
	}
	r.Notes = append(r.Notes, notes...)
	switch {
	case s.Action == actionStart:
		err = r.checkStart(ctx, tx, s, steps, failed)
	case failed != nil:
		err = failed
	default:
		if steps, err = withoutMinority(ctx, tx, steps); err == nil {
			err = r.checkStop(*s, steps)
		}
	}
	if err == nil {
		s.State = api.StepDone
	}
	return err
}

// checkStop fails a step unless the replicas that could disturb the run are known to have stopped. A move needs all of
// them, and their old logins revoked, because it must carry every write. A restore needs those whose files it replaces.
func (r runner) checkStop(s step, steps []api.ReleaseStep) error {
	precedesDump := r.Kind == api.RunMove && s.Action == actionStop && r.Failure == ""
	for _, deferred := range steps {
		isReplica := deferred.Kind == api.StepReplica
		switch {
		case deferred.State != api.StepDeferred, s.Move.Back:
		case precedesDump && deferred.Kind != api.StepRemove, isReplica && r.replacesFilesOn(deferred.Node):
			return survey.UnreachableError(deferred.Node)
		case r.Kind != api.RunRestore:
		case isReplica:
			r.Exposed = true
		case s.Action == actionRelocate && !slices.Contains(r.Notes, describeLostNode(deferred.Node)):
			r.Notes = append(r.Notes, describeLostNode(deferred.Node))
		}
	}
	return nil
}

func (r *run) replacesFilesOn(node string) bool {
	return slices.ContainsFunc(r.Plan, func(s step) bool {
		return s.Action == command.RestoreSwap.Name && s.Node == node && slices.ContainsFunc(s.Parts, survey.IsFile)
	})
}

// checkStart is the run's commit point. If the start has failed, the run is undone only if every replica that was told to
// start has reported its failure. Any other may be serving the new data, so the step becomes optional.
func (r runner) checkStart(ctx context.Context, tx pgx.Tx, s *step, steps []api.ReleaseStep, failed error) error {
	isCommitPoint, healthy := !s.Optional && r.Failure == "", false
	var deferred string
	for _, replica := range steps {
		if replica.Kind != api.StepReplica || replica.Generation == 0 {
			continue
		}
		r.Exposed, healthy = true, healthy || replica.State == api.StepDone
		if replica.State == api.StepDeferred {
			deferred = replica.Node
		}
		last, err := delivery.ReadPushedToAll(ctx, tx, []string{replica.Node})
		if err != nil {
			return err
		}
		outcome, _ := last[replica.Node].Report.ModuleOutcome(replica.Module, replica.Generation)
		s.Optional = s.Optional || replica.State != api.StepFailed || !api.ApplyFailed(outcome)
	}
	if isCommitPoint && s.Optional && !healthy && r.Kind == api.RunRestore {
		r.keepReplacedData()
	}
	switch {
	case failed != nil || deferred == "":
		return failed
	case !healthy:
		return survey.UnreachableError(deferred)
	}
	r.Notes = append(r.Notes, "the replica on "+deferred+" starts when that node returns")
	return nil
}

// keepReplacedData skips the deletion of the previous data, because no replica has shown that the new data works.
func (r *run) keepReplacedData() {
	for i, s := range r.Plan {
		if s.Action == command.RestoreCommit.Name {
			r.Plan[i].State = api.StepSkipped
		}
	}
	r.Notes = append(r.Notes, "the previous data is kept in "+r.replacedData())
}

package environments

import (
	"context"
	"errors"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/release/removal"
	"github.com/mesh-control/mesh/reconcile/internal/workflows/state"
)

// revision identifies the deploy of a commit. The commit may have been skipped before production had a preview's module.
func (s source) revision() string {
	if s.Place {
		return s.Commit + " place"
	}
	return s.Commit
}

// buildRevision identifies the build of a commit. One that was refused can succeed with other permissions.
func (s source) buildRevision() string { return s.Commit + " " + strings.Join(s.Allow, " ") }

// deployCommit starts the deploy of a new commit, or records its result. It reports whether a deploy builds the commit.
func deployCommit(ctx context.Context, tried attempts, s source) (builds bool, _ error) {
	t := task{s.Module, actionDeploy}
	last, revision := tried.last[t], s.revision()
	switch {
	case last.operation != 0 && strings.HasPrefix(last.revision, s.Commit):
		return true, recordResult(ctx, tried, s)
	case last.revision == revision && last.failures == 0:
		return false, nil
	case !s.Built: // if this build fails, a later one of the same commit is still deployed
		revision = s.buildRevision()
	}
	next, due := tried.next(t, revision)
	if !due {
		return true, nil
	}
	op, err := startDeploy(ctx, tried, s, "new commit "+api.Short(s.Commit))
	switch {
	case errors.Is(err, state.ErrUnapplied):
		if next, err = tried.gate.wait(ctx, s.Module, next); err != nil {
			return false, err
		}
	case err != nil:
		next = next.failed(err)
	case op.ID != 0:
		next.operation = op.ID
	case !s.Built:
		return false, nil
	default:
		next = attempt{revision: revision}
	}
	return true, tried.record(ctx, t, next)
}

// recordResult repeats a deploy only if it was refused: not if its build or release failed, nor if an operator intervened.
func recordResult(ctx context.Context, tried attempts, s source) error {
	t := task{s.Module, actionDeploy}
	last, result := tried.last[t], attempt{revision: s.revision()}
	op, err := api.OperationWatch.Do(ctx, tried.run.API, api.OperationWatchIn{ID: last.operation})
	switch {
	case api.HasCode(err, api.CodeNotFound): // it has been pruned
	case err != nil:
		return err
	case !op.Done():
		return nil
	case op.State != api.OperationFailed || op.Applying:
	case op.Error.Reason == api.ReasonBuildFailed:
		result.revision = last.revision
	default:
		result = last.failed(op.Error)
	}
	return tried.record(ctx, t, result)
}

// startDeploy deploys a module where it already runs. Except for previews, the first deploy is an operator's decision, and the
// result is then the zero value.
func startDeploy(ctx context.Context, tried attempts, s source, reason string) (none api.Operation, _ error) {
	run := tried.run
	assignments, err := inventory.AssignmentsTo(ctx, run.Store, s.Module)
	if err != nil {
		return none, err
	}
	deployed, err := removal.DeployedNodes(ctx, run.Store, s.Module)
	if err != nil {
		return none, err
	}
	switch assigned := len(assignments) > 0; {
	case assigned && (s.Place || len(deployed) > 0):
	case !s.Place || !s.Built: // a new preview's shares need its manifest
		return none, nil
	default:
		if err := run.Tx(ctx, func(tx pgx.Tx) error { return mirrorShares(ctx, run.Context, tx, s) }); err != nil {
			return none, err
		}
	}
	if err := tried.gate.check(ctx, s.Module); err != nil {
		return none, err
	}
	return api.OperationDeploy.Do(ctx, run.API, api.DeployIn{Module: s.Module, Reason: reason})
}

// cancelObsoleteDeploys cancels the deploys whose policy has been withdrawn, unless their release has started.
func cancelObsoleteDeploys(ctx context.Context, tried attempts, modes map[string]string) error {
	for t, last := range tried.last {
		if last.operation == 0 || modes[t.module] == api.AutoDeploy {
			continue
		}
		_, err := api.OperationCancel.Do(ctx, tried.run.API, api.OperationCancelIn{ID: last.operation, UnlessApplying: true})
		if err != nil && !api.HasCode(err, api.CodeNotFound) {
			return err
		}
	}
	return nil
}

package releases

import (
	"context"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

type startHookKey struct{}

// OnStart returns a context for a call of releases/start within the controller. hook runs in the transaction that stores the
// release, with the assignments locked, and its error refuses the release.
func OnStart(ctx context.Context, hook func(tx pgx.Tx, id int64) error) context.Context {
	return context.WithValue(ctx, startHookKey{}, hook)
}

func runStartHook(ctx context.Context, tx pgx.Tx, id int64) error {
	if hook, ok := ctx.Value(startHookKey{}).(func(pgx.Tx, int64) error); ok {
		return hook(tx, id)
	}
	return nil
}

type draftHookKey struct{}

// BeforeDraft is like [OnStart], but hook runs before the release is drafted, and also for releases/plan. Its changes are part of
// the plan, and are committed only with the release.
func BeforeDraft(ctx context.Context, hook func(pgx.Tx) error) context.Context {
	return context.WithValue(ctx, draftHookKey{}, hook)
}

func draftHook(ctx context.Context) func(pgx.Tx) error {
	hook, _ := ctx.Value(draftHookKey{}).(func(pgx.Tx) error)
	return hook
}

// TookEffect reports whether a release's version stays on the nodes. That is also so if the release failed after its last
// replica, and is assumed while it runs without a failure.
func TookEffect(ctx context.Context, q extension.Queryer, id int64) (bool, error) {
	status, err := loadStatus(ctx, q, id)
	if err != nil {
		return false, err
	}
	if status.State != api.ReleaseFailed {
		return status.State != api.ReleaseRolledBack && status.State != api.ReleaseRollingBack, nil
	}
	replaced := slices.ContainsFunc(status.Steps, func(s api.ReleaseStep) bool { return s.Kind == api.StepReplica && s.State == api.StepDone })
	restored := slices.ContainsFunc(status.Steps, func(s api.ReleaseStep) bool { return s.Kind == api.StepRestore })
	return replaced && !restored, nil
}

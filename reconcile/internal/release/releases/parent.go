package releases

import (
	"context"
	"slices"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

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

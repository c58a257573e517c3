package releases

import (
	"context"
	"slices"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/secrets"
)

// RollbackHoldsVariable reports whether a variable is as a rollback has left it, and the module still has that rollback's build.
func RollbackHoldsVariable(ctx context.Context, q extension.Queryer, module, name string) (bool, error) {
	rollbacks, err := rollbacksInForce(ctx, q, module)
	if err != nil {
		return false, err
	}
	revision, err := inventory.CurrentConfig(ctx, q, module)
	if err != nil {
		return false, err
	}
	for _, rollback := range rollbacks {
		var ids [3]string // before the rollback, after it, and now
		for i, revision := range []int{rollback.Before.Pick().Config.Own, rollback.After.Pick().Config.Own, revision} {
			all, err := secrets.VariableIDs(ctx, q, module, revision)
			if err != nil {
				return false, err
			}
			ids[i] = all[name]
		}
		if ids[0] != ids[1] && ids[1] == ids[2] {
			return true, nil
		}
	}
	return false, nil
}

// rollbacksInForce returns the rollbacks since the last deploy of another build, unless a new build has ended them.
func rollbacksInForce(ctx context.Context, q extension.Queryer, module string) (rollbacks []pastChange, _ error) {
	changes, err := pastChanges(ctx, q, module)
	if err != nil {
		return nil, err
	}
	for _, change := range changes {
		if change.Kind == api.ReleaseDeploy && change.Before.Pick().Manifest != change.After.Pick().Manifest {
			break
		}
		if change.Kind == api.ReleaseRollback {
			rollbacks = append(rollbacks, change)
		}
	}
	if len(rollbacks) == 0 {
		return nil, nil
	}
	assignments, err := inventory.AssignmentsTo(ctx, q, module)
	if err != nil {
		return nil, err
	}
	newest, err := inventory.CurrentDigest(ctx, q, module)
	if err != nil {
		return nil, err
	}
	isPinned := slices.ContainsFunc(assignments, func(a api.Assignment) bool { return a.RolledBack != "" })
	if !isPinned && newest != rollbacks[0].After.Pick().Manifest {
		return nil, nil
	}
	return rollbacks, nil
}

package operations

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/moduledata"
	"github.com/mesh-control/mesh/reconcile/internal/model/queue"
)

// baseline is the state of a module when a deploy was requested, by which the deploy recognises later requests.
type baseline struct {
	Release  int64 `json:"release"` // the ID of its last release
	Assigned bool  `json:"assigned"`
}

// admitDeploy refuses a deploy during a removal, and one of a deleted tenant's module. It locks the assignments.
func admitDeploy(ctx context.Context, tx pgx.Tx, module string, namesTenant bool) (before baseline, _ error) {
	if err := inventory.LockAssignments(ctx, tx); err != nil {
		return before, err
	}
	if err := checkTenantNotLeaving(ctx, tx, module); err != nil {
		return before, err
	}
	if !namesTenant {
		if err := checkNotLeftByTenant(ctx, tx, module); err != nil {
			return before, err
		}
	}
	removals, err := moduledata.Removals(ctx, tx)
	if err != nil {
		return before, err
	}
	if hold, held := removals[module]; held {
		return before, hold.Refusal(module)
	}
	err = tx.QueryRow(ctx, `
SELECT coalesce(max(id), 0), EXISTS (SELECT FROM mesh.assignments WHERE module = $1) FROM mesh.releases WHERE module = $1`, module).
		Scan(&before.Release, &before.Assigned)
	if err != nil {
		return before, fmt.Errorf("read the last release of %s: %w", module, err)
	}
	return before, nil
}

// checkNotOverruled fails if the deploy would undo a later request. It reads the effects of those requests, so that it also
// covers the ones that are not operations.
func (d *deploy) checkNotOverruled(ctx context.Context, q extension.Queryer, op *operation) error {
	if err := checkQueue(ctx, q, op); err != nil {
		return err
	}
	assignments, err := inventory.AssignmentsTo(ctx, q, op.Module)
	if err != nil {
		return err
	}
	if d.Before.Assigned && len(assignments) == 0 {
		return &api.Error{Code: api.CodeConflict, Reason: api.ReasonOverruled, Message: op.Name() + " was overruled: the module was taken off its nodes meanwhile"}
	}
	return nil
}

// checkQueue fails if a later change has overruled a deploy.
func checkQueue(ctx context.Context, q extension.Queryer, op *operation) error {
	decision, err := decideDeploy(ctx, q, op)
	if err != nil {
		return err
	}
	if decision.Action == queue.Overruled {
		return overruledError(op, decision.Cause.Name, decision.Cause.By)
	}
	return nil
}

// waitInQueue returns nil once it is a deploy's turn.
func (r *runner) waitInQueue(ctx context.Context) error {
	decision, err := decideDeploy(ctx, r.Store, r.operation)
	if err != nil {
		return err
	}
	cause := decision.Cause
	switch {
	case decision.Action == queue.Run:
		return nil
	case decision.Action == queue.Overruled:
		return overruledError(r.operation, cause.Name, cause.By)
	case cause.Kind == queue.Deploy:
		return r.wait("waiting for another deploy by " + cause.By)
	case cause.Kind != queue.DataChange:
		r.wakeAfterRelease(ctx, api.Release{ID: cause.Number.Release})
	}
	return r.wait("waiting for " + cause.Name)
}

package operations

import (
	"cmp"
	"context"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/moduledata"
	"github.com/mesh-control/mesh/reconcile/internal/release/removal"
	"github.com/mesh-control/mesh/reconcile/internal/release/restorepoint"
)

// startRemoval starts a removal, or joins the same one if it is in progress.
func (s *service) startRemoval(ctx context.Context, c *extension.MethodContext, in api.RemoveIn) (api.Operation, error) {
	if err := inventory.LockAssignments(ctx, c.Tx); err != nil {
		return api.Operation{}, err
	}
	last, err := lastRemoval(ctx, c.Tx, in)
	if err != nil {
		return api.Operation{}, err
	}
	if last != nil && !last.Done() {
		return last.Operation, nil
	}
	plan, unfinished, err := s.planRemoval(ctx, c.Tx, in)
	if err != nil {
		return api.Operation{}, err
	}
	if err := checkConfirmed(in.Module, plan.Describe().Removed, in.Confirmed); err != nil {
		return api.Operation{}, err
	}
	op, err := s.storeRemoval(ctx, c, &removalTask{Plan: plan}, unfinished)
	if err != nil {
		return api.Operation{}, err
	}
	return op.Operation, nil
}

// checkConfirmed refuses to remove more than the operator has seen. A nil list confirms anything.
func checkConfirmed(subject string, removed, confirmed []string) error {
	for _, item := range removed {
		if confirmed != nil && !slices.Contains(confirmed, item) {
			return &api.Error{
				Code: api.CodeConflict, Message: subject + " changed after the plan was shown, which did not list " + item,
				Remedy: "nothing was removed; run the command again to see the current plan",
			}
		}
	}
	return nil
}

// storeRemoval stores the plan, holds the module and overrules its deploys, all in c.Tx.
func (s *service) storeRemoval(ctx context.Context, c *extension.MethodContext, t *removalTask, unfinished string) (*operation, error) {
	t.Deleting = unfinished != ""
	op, err := s.start(ctx, c, api.Operation{Kind: api.KindRemove, Module: t.Plan.Module, Step: api.RemoveWait, Removal: new(t.Plan.Describe())}, t)
	if err != nil {
		return nil, err
	}
	if err := moduledata.Release(ctx, c.Tx, unfinished); err != nil {
		return nil, err
	}
	hold := moduledata.Hold{Run: op.holder(), Kind: moduledata.Removal, Owner: op.Module}
	if err := hold.Take(ctx, c.Tx, []string{op.Module}); err != nil {
		return nil, err
	}
	return op, s.overruleDeploys(ctx, c.Tx, op)
}

// findUnfinishedRemoval refuses a module that is held, unless the removal completes an unfinished one. It then returns that hold's run.
func findUnfinishedRemoval(ctx context.Context, tx pgx.Tx, in api.RemoveIn) (string, error) {
	holds, err := moduledata.Holds(ctx, tx)
	if err != nil {
		return "", err
	}
	hold, held := holds[in.Module]
	if completes := hold.Kind == moduledata.UnfinishedRemoval && in.DeleteData; held && !completes {
		return "", hold.Refusal(in.Module)
	}
	return hold.Run, nil
}

func (s *service) planRemoval(ctx context.Context, tx pgx.Tx, in api.RemoveIn) (plan *removal.Plan, unfinished string, err error) {
	if unfinished, err = findUnfinishedRemoval(ctx, tx, in); err != nil {
		return nil, "", err
	}
	if plan, err = removal.NewPlan(ctx, tx, in.Module, in.DeleteData); err != nil {
		return nil, "", err
	}
	if in.NoBackup && plan.KeepsRecords() {
		return nil, "", &api.Error{Code: api.CodeInvalidInput, Message: in.Module + " has data, so --no-backup requires --delete-data"}
	}
	if plan.Points, err = s.points.Count(ctx, tx, in.Module); err != nil {
		return nil, "", err
	}
	plan.NoBackup = in.NoBackup
	switch {
	case !plan.NeedsPoint():
	case unfinished != "": // that removal's point has the complete data
	case len(plan.Deletions()) == 0:
		plan.Saves = plan.HasBuild()
	default:
		plan.Saves, err = s.points.CheckRemoval(ctx, tx, in.Module)
	}
	return plan, unfinished, restorepoint.OfferNoBackup(err)
}

// lastRemoval returns a module's newest removal with the same choice about its data, or nil.
func lastRemoval(ctx context.Context, q extension.Queryer, in api.RemoveIn) (*operation, error) {
	found, err := query(ctx, q, `module = $1 AND status->>'kind' = $2 ORDER BY id DESC`, in.Module, api.KindRemove)
	if err != nil {
		return nil, err
	}
	for _, op := range found {
		if plan := op.task.(*removalTask).Plan; plan.DeleteData == in.DeleteData && plan.NoBackup == in.NoBackup {
			return op, nil
		}
	}
	return nil, nil
}

// describeRemoval refuses a request that is no dry run, because its sender would take the description for a finished removal.
func (s *service) describeRemoval(ctx context.Context, c *extension.MethodContext, in api.ModuleRemoveIn) (out api.ModuleRemoval, err error) {
	if !in.DryRun {
		return out, &api.Error{
			Code: api.CodeInvalidInput, Message: "modules/remove only describes a removal, so dryRun must be true; nothing was removed",
			Remedy: "call operations/remove, or run mesh rm " + in.Module,
		}
	}
	request := api.RemoveIn{Module: in.Module, DeleteData: in.DeleteData, NoBackup: in.NoBackup}
	err = c.Transact(ctx, func(tx pgx.Tx) error {
		last, err := lastRemoval(ctx, tx, request)
		if err != nil {
			return err
		}
		if last != nil && !last.Done() {
			if last.Error != nil {
				return last.Error
			}
			out = *last.Removal
			out.WaitingFor = cmp.Or(last.Message, last.Name()+" has not finished")
			return nil
		}
		plan, _, err := s.planRemoval(ctx, tx, request)
		if err != nil {
			return err
		}
		out = plan.Describe()
		return nil
	})
	return out, err
}

package operations

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/model/capacity"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/release/restorepoint"
)

// removalPoint is the progress of the restore point that precedes a removal's first deletion.
type removalPoint struct {
	Request restorepoint.Request `json:"request"`
	ID      string               `json:"id,omitempty"` // once it has started
}

// planPoint records the module's version while it is still deployed.
func (t *removalTask) planPoint(ctx context.Context, r *runner) error {
	if !t.Plan.NeedsPoint() || t.Deleting || t.Point != nil {
		return nil
	}
	return r.commit(ctx, func(tx pgx.Tx) error {
		request, err := r.service.points.PlanRemoval(ctx, r.Context, tx, r.Module)
		if err != nil {
			return restorepoint.OfferNoBackup(err)
		}
		request.By, request.WakeKind, request.WakeKey = r.By, workKind, r.key()
		t.Point = &removalPoint{Request: request}
		return nil
	})
}

// saveData returns nil once the data may be deleted.
func (t *removalTask) saveData(ctx context.Context, r *runner) error {
	if err := t.planPoint(ctx, r); err != nil { // for data that has appeared since
		return err
	}
	if t.Point == nil || t.Deleting {
		return nil
	}
	if t.Point.ID == "" {
		return t.startPoint(ctx, r)
	}
	status, err := r.service.points.Status(ctx, r.Store, t.Point.ID)
	switch {
	case err != nil:
		return err
	case status.Failure != "":
		return restorepoint.OfferNoBackup(&api.Error{Code: api.CodeConflict, Message: "cannot write a restore point: " + status.Failure})
	case !status.Done:
		return r.wait(status.Progress)
	case status.Undo != t.Plan.Undo:
		r.note("%s; mesh backup erase %s deletes it now", status.Kept, r.Module)
		r.Notes = append(r.Notes, status.Leftovers...)
		t.Plan.Undo, r.Removal.Undo = status.Undo, status.Undo
		t.Plan.RestorePoint = t.Point.ID
		r.Removal.RestorePoint = t.Point.ID
	}
	return nil
}

// startPoint returns nil only if there is nothing to save.
func (t *removalTask) startPoint(ctx context.Context, r *runner) error {
	mesh, err := inventory.Mesh(ctx, r.Store)
	if err != nil {
		return err
	}
	if err := t.awaitNodes(ctx, r, mesh); err != nil { // no replica writes afterwards
		return err
	}
	r.Message = "writing a restore point"
	err = r.commit(ctx, func(tx pgx.Tx) (err error) {
		t.Point.ID, err = r.service.points.Start(ctx, r.Context, tx, t.Point.Request)
		return err
	})
	switch {
	case errors.Is(err, restorepoint.ErrBusy):
		return r.wait(err.Error())
	case err != nil:
		return restorepoint.OfferNoBackup(err)
	case t.Point.ID != "":
		return errWaiting
	}
	return nil
}

// recordTenant lets the deletion of the module's tenant find its restore points.
func (t *removalTask) recordTenant(ctx context.Context, r *runner) error {
	owners, err := capacity.Owners(ctx, r.Store, r.Module)
	if err != nil {
		return err
	}
	var tenant string
	isShared := slices.ContainsFunc(owners, func(o capacity.Owner) bool { return o.Tenant != owners[0].Tenant })
	if len(owners) > 0 && !isShared {
		tenant = owners[0].Tenant
	}
	return r.Tx(ctx, func(tx pgx.Tx) error { return r.service.points.SetTenant(ctx, tx, r.Module, tenant) })
}

// cancelPoint stops the restore point of a removal that has ended.
func (s *service) cancelPoint(ctx context.Context, tx pgx.Tx, op *operation) error {
	if t, ok := op.task.(*removalTask); ok && t.Point != nil {
		return s.points.Cancel(ctx, s.ext, tx, t.Point.ID, cmp.Or(op.CancelledBy, op.Name()))
	}
	return nil
}

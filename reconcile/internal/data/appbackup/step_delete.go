package appbackup

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
)

// deleteStep deletes an unused volume or database.
type deleteStep struct{ basicStep }

func (deleteStep) describe(s step) string { return "delete " + s.Deleted.String() }

func (deleteStep) advance(ctx context.Context, tx pgx.Tx, r runner, s *step) error {
	if s.Command == "" {
		return r.sendDeletion(ctx, tx, s)
	}
	if _, err := r.checkCommand(ctx, tx, s); err != nil {
		return err
	}
	if s.State != api.StepDone {
		return nil
	}
	return s.Deleted.Forget(ctx, tx)
}

func (r runner) sendDeletion(ctx context.Context, tx pgx.Tx, s *step) error {
	mesh, err := inventory.Mesh(ctx, tx)
	if err != nil {
		return err
	}
	order, err := s.Deleted.DeleteCommand(ctx, tx, mesh)
	if err != nil {
		return err
	}
	if order == nil {
		s.State = api.StepSkipped
		return s.Deleted.Forget(ctx, tx)
	}
	s.State = api.StepRunning
	s.Node = order.Node
	order.By = r.By
	order.Key = r.commandKey(*s)
	s.Command, err = s.Deleted.Send(ctx, r.c, tx, *order)
	return err
}

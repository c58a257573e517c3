package operations

import (
	"cmp"
	"context"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
)

const (
	watchTimeout      = 10 * time.Second
	watchPollInterval = 250 * time.Millisecond // to notice changes that another controller made
)

// authorizeByID admits an operation's requester, and callers who have a permission on its subject. An empty action selects the
// permission that starts the operation. An unknown ID requires the permission for the whole mesh.
func authorizeByID(ctx context.Context, c *extension.MethodContext, action string, id int64) (extension.Scope, error) {
	op, err := load(ctx, c.Store, id)
	if err != nil {
		return extension.Scope{}, cmp.Or(c.IAM.Decide(ctx, c.Caller, cmp.Or(action, api.OperationCancel.Action)), err)
	}
	if op.By == c.Caller.Name {
		return extension.Scope{}, nil
	}
	action = cmp.Or(action, kinds[op.Kind].action, api.OperationCancel.Action)
	scopes, err := c.Scopes(ctx, action, api.OperationWatch.Action)
	if err != nil {
		return extension.Scope{}, err
	}
	if subject := op.subject(); !scopes[action].Covers(subject.Type, subject.ID) {
		return extension.Scope{}, extension.Forbidden(c.Caller, action)
	}
	return scopes[api.OperationWatch.Action], nil
}

// visibleTo returns the operation's status. Its details were gathered with the requester's permissions, and can name other
// modules, so a caller with a limited scope gets only those of its own operations.
func (op *operation) visibleTo(caller extension.Caller, scope extension.Scope) api.Operation {
	status := op.Operation
	if op.Commit != nil && op.By != caller.Name { // it quotes the mesh.json
		status.Commit = &api.CommitDeploy{Repository: op.Commit.Repository, Hash: op.Commit.Hash}
	}
	if !scope.Limited || op.By == caller.Name {
		return status
	}
	status.Message, status.Notes, status.Builds, status.Commands = "", nil, nil, nil
	status.Plan, status.Removal, status.Drain = nil, nil, nil
	if op.Error != nil {
		status.Error = &api.Error{Code: op.Error.Code, Reason: op.Error.Reason, Message: op.Name() + ": " + string(op.State)}
	}
	return status
}

func (s *service) watch(ctx context.Context, c *extension.MethodContext, in api.OperationWatchIn) (api.Operation, error) {
	scope, err := authorizeByID(context.WithoutCancel(ctx), c, api.OperationWatch.Action, in.ID)
	if err != nil {
		return api.Operation{}, err
	}
	waiting, cancel := c.Linger(ctx, watchTimeout)
	defer cancel()
	for {
		changed := s.changed.Next()
		op, err := load(context.WithoutCancel(ctx), c.Store, in.ID) // a client that stops watching is no error
		if err != nil {
			return api.Operation{}, err
		}
		if op.Done() || op.Revision > in.After || waiting.Err() != nil {
			return op.visibleTo(c.Caller, scope), nil
		}
		select {
		case <-waiting.Done():
		case <-changed:
		case <-time.After(watchPollInterval):
		}
	}
}

// update calls change on an operation unless it has finished, and returns its status.
func (s *service) update(ctx context.Context, c *extension.MethodContext, id int64, change func(pgx.Tx, *operation) error) (api.Operation, error) {
	scope, err := authorizeByID(ctx, c, "", id)
	if err != nil {
		return api.Operation{}, err
	}
	err = c.Transact(ctx, func(tx pgx.Tx) error {
		if err := inventory.LockAssignments(ctx, tx); err != nil {
			return err
		}
		found, err := query(ctx, tx, `id = $1 AND finished_at IS NULL FOR UPDATE`, id)
		if err != nil {
			return err
		}
		if len(found) == 0 {
			return nil
		}
		if err := change(tx, found[0]); err != nil {
			return err
		}
		return s.wake(ctx, tx, found[0])
	})
	if err != nil {
		return api.Operation{}, err
	}
	op, err := load(ctx, c.Store, id)
	if err != nil {
		return api.Operation{}, err
	}
	return op.visibleTo(c.Caller, scope), nil
}

func (s *service) confirm(ctx context.Context, c *extension.MethodContext, in api.OperationConfirmIn) (api.Operation, error) {
	return s.update(ctx, c, in.ID, func(tx pgx.Tx, op *operation) error {
		if op.By != c.Caller.Name { // the release would run with the requester's permissions
			return &api.Error{Code: api.CodeForbidden, Message: "only " + op.By + " can confirm " + op.Name()}
		}
		accepted := (op.Plan != nil && op.Plan.Hash == in.Hash) || (op.Promotion != nil && op.Promotion.Manifest == in.Hash)
		if all, ok := op.task.(*deployAll); ok {
			var err error
			if accepted, err = all.confirm(ctx, c.Context, tx, op, in); err != nil {
				return err
			}
		}
		if !accepted {
			return &api.Error{Code: api.CodeConflict, Message: op.Name() + " has no plan with that hash", Remedy: "review its current plan"}
		}
		op.State = api.OperationRunning
		return s.save(ctx, tx, op)
	})
}

func (s *service) cancel(ctx context.Context, c *extension.MethodContext, in api.OperationCancelIn) (api.Operation, error) {
	return s.update(ctx, c, in.ID, func(tx pgx.Tx, op *operation) error {
		if op.CancelledBy != "" || (in.UnlessApplying && op.Applying) {
			return nil
		}
		op.CancelledBy = c.Caller.Name
		if len(op.Releases) > 0 {
			return s.save(ctx, tx, op) // see cancelRelease
		}
		return s.finish(ctx, tx, op, api.OperationCancelled, cancelledError(op))
	})
}

func list(ctx context.Context, c *extension.MethodContext, in api.OperationListIn) (api.OperationListOut, error) {
	out := api.OperationListOut{Operations: []api.Operation{}}
	if in.Limit < 0 || in.Limit > 1000 {
		return out, &api.Error{Code: api.CodeInvalidInput, Message: "the limit must be between 1 and 1000"}
	}
	found, err := query(ctx, c.Tx, `$1 IN ('', module) AND $2 IN ('', node) AND (finished_at IS NULL OR NOT $3)
  AND ($4::text[] IS NULL OR module = ANY($4) OR (module = '' AND node = ANY($5))) ORDER BY id DESC LIMIT $6`,
		in.Module, in.Node, in.Active, c.Scope.IDs("module"), c.Scope.IDs("node"), cmp.Or(in.Limit, 20))
	if err != nil {
		return api.OperationListOut{}, err
	}
	for _, op := range found {
		out.Operations = append(out.Operations, op.visibleTo(c.Caller, c.Scope))
	}
	return out, nil
}

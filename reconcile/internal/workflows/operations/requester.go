package operations

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/access/requesters"
	"github.com/mesh-control/mesh/reconcile/internal/contract/parent"
)

// delegator is implemented by [extension.Context.API]. It is not part of the contract with plugins.
type delegator interface {
	As(caller extension.Caller, idempotencyKey string) api.Caller
	Within(tx pgx.Tx, caller extension.Caller, dryRun bool) (api.Caller, extension.IAM)
}

// requesterAPI calls the API with the requester's present permissions.
type requesterAPI struct {
	run            *extension.Run
	requester      requesters.Requester
	idempotencyKey string
	parent         parent.Operation
	steps          parent.Steps
}

// WithParent implements [parent.Carrier].
func (c requesterAPI) WithParent(operation parent.Operation) api.Caller {
	c.parent = operation
	return c
}

// WithSteps implements [parent.Transactor].
func (c requesterAPI) WithSteps(steps parent.Steps) api.Caller {
	c.steps = steps
	return c
}

func (c requesterAPI) Post(ctx context.Context, path string, body []byte) ([]byte, error) {
	caller, err := c.requester.Current(ctx, c.run.Store)
	if err != nil {
		return nil, err
	}
	client := c.run.API.(delegator).As(caller, c.idempotencyKey)
	return c.parent.Client(client).(parent.Transactor).WithSteps(c.steps).Post(ctx, path, body)
}

// asRequester returns the client for an operation's steps. In contrast, r.API has all permissions.
func (r *runner) asRequester() api.Caller { return requesterAPI{run: r.Run, requester: r.requester} }

// once is like asRequester, but repeating a call with the same name and input returns the first response. The method must
// accept an idempotency key.
func (r *runner) once(name string) api.Caller {
	return requesterAPI{run: r.Run, requester: r.requester, idempotencyKey: r.idempotencyKey(name)}
}

// idempotencyKey includes the time, because a restored mesh uses IDs again.
func (op *operation) idempotencyKey(name string) string {
	return fmt.Sprintf("operation %d %d %s", op.ID, op.Created.UnixMicro(), name)
}

// authorize checks that the requester still has a permission on the operation's subject, for a step that calls no method.
func (r *runner) authorize(ctx context.Context, action string) error {
	caller, err := r.requester.Current(ctx, r.Store)
	if err != nil {
		return err
	}
	if caller.Allows(action) {
		return nil
	}
	return r.IAM.Decide(ctx, caller, action, r.subject())
}

// lostAccess reports whether a deploy was refused, and its requester may no longer deploy the module at all.
func (op *operation) lostAccess(ctx context.Context, c *extension.Context, tx pgx.Tx) (bool, error) {
	if op.Error == nil || op.Error.Code != api.CodeForbidden {
		return false, nil
	}
	caller, err := op.requester.Current(ctx, tx)
	if err == nil && !caller.Allows(api.OperationDeploy.Action) {
		_, iam := c.API.(delegator).Within(tx, caller, true)
		err = iam.Decide(ctx, caller, api.OperationDeploy.Action, op.subject())
	}
	if api.HasCode(err, api.CodeForbidden) {
		return true, nil
	}
	return false, err
}

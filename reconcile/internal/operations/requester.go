package operations

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// requester is the caller that started an operation.
type requester struct {
	Caller extension.Caller `json:"caller"`
	// Registered is set if the caller is an operator, rather than an extension or the identity of another authenticator.
	Registered bool `json:"registered,omitempty"`
	// TokenHash identifies the operator's token at the request. The operations of earlier releases lack it.
	TokenHash []byte `json:"tokenHash,omitempty"`
}

func newRequester(ctx context.Context, q extension.Queryer, caller extension.Caller) (requester, error) {
	r := requester{Caller: caller}
	if err := q.QueryRow(ctx, `SELECT (SELECT token_sha256 FROM mesh.operators WHERE name = $1)`, caller.Name).Scan(&r.TokenHash); err != nil {
		return r, fmt.Errorf("look up operator %s: %w", caller.Name, err)
	}
	r.Registered = r.TokenHash != nil
	return r, nil
}

// current returns the requester with the permissions that it has now. It fails if the operator was removed or has expired,
// or if its token was replaced.
func (r requester) current(ctx context.Context, q extension.Queryer) (extension.Caller, error) {
	if !r.Registered {
		return r.Caller, nil
	}
	caller := extension.Caller{Name: r.Caller.Name}
	var tokenHash []byte
	err := q.QueryRow(ctx, `SELECT actions, token_sha256 FROM mesh.operators WHERE name = $1 AND coalesce(expires > mesh.mesh_now(), true)`, caller.Name).
		Scan(&caller.Actions, &tokenHash)
	if errors.Is(err, pgx.ErrNoRows) {
		return caller, &api.Error{Code: api.CodeForbidden, Message: "the operator " + caller.Name + " was removed or has expired"}
	}
	if err != nil {
		return caller, fmt.Errorf("look up operator %s: %w", caller.Name, err)
	}
	if r.TokenHash != nil && !bytes.Equal(r.TokenHash, tokenHash) {
		return extension.Caller{}, &api.Error{
			Code: api.CodeForbidden, Message: "the token of the operator " + caller.Name + " was replaced", Remedy: "repeat the command with the new token",
		}
	}
	return caller, nil
}

// delegator is implemented by [extension.Context.API]. It is not part of the contract with plugins.
type delegator interface {
	As(caller extension.Caller, idempotencyKey string) api.Caller
}

// requesterAPI calls the API with the requester's present permissions.
type requesterAPI struct {
	run            *extension.Run
	requester      requester
	idempotencyKey string
}

func (c requesterAPI) Post(ctx context.Context, path string, body []byte) ([]byte, error) {
	caller, err := c.requester.current(ctx, c.run.Store)
	if err != nil {
		return nil, err
	}
	return c.run.API.(delegator).As(caller, c.idempotencyKey).Post(ctx, path, body)
}

// asRequester returns the client for an operation's steps. In contrast, r.API has all permissions.
func (r *runner) asRequester() api.Caller { return requesterAPI{run: r.Run, requester: r.requester} }

// once is like asRequester, but repeating a call with the same name and input returns the first response. The method must
// accept an idempotency key.
func (r *runner) once(name string) api.Caller {
	return requesterAPI{r.Run, r.requester, r.idempotencyKey(name)}
}

// idempotencyKey includes the time, because a restored mesh uses IDs again.
func (op *operation) idempotencyKey(name string) string {
	return fmt.Sprintf("operation %d %d %s", op.ID, op.Created.UnixMicro(), name)
}

// authorize checks that the requester still has a permission on the operation's subject, for a step that calls no method.
func (r *runner) authorize(ctx context.Context, action string) error {
	caller, err := r.requester.current(ctx, r.Store)
	if err != nil {
		return err
	}
	if caller.Allows(action) {
		return nil
	}
	return r.IAM.Decide(ctx, caller, action, r.subject())
}

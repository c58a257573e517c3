// Package requesters stores who asked for long-running work, so that the work stops when that operator loses access.
package requesters

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// Requester is the caller that started an operation or a push.
type Requester struct {
	Caller extension.Caller `json:"caller"`
	// Registered is set if the caller is an operator, rather than an extension or the identity of another authenticator.
	Registered bool `json:"registered,omitempty"`
	// TokenHash identifies the operator's token at the request. The operations of earlier releases lack it.
	TokenHash []byte `json:"tokenHash,omitempty"`
}

// New records a caller with its present token.
func New(ctx context.Context, q extension.Queryer, caller extension.Caller) (Requester, error) {
	r := Requester{Caller: caller}
	if err := q.QueryRow(ctx, `SELECT (SELECT token_sha256 FROM mesh.operators WHERE name = $1)`, caller.Name).Scan(&r.TokenHash); err != nil {
		return r, fmt.Errorf("look up operator %s: %w", caller.Name, err)
	}
	r.Registered = r.TokenHash != nil
	return r, nil
}

// Current returns the requester with the permissions that it has now. It fails if the operator was removed or has expired,
// or if its token was replaced.
func (r Requester) Current(ctx context.Context, q extension.Queryer) (extension.Caller, error) {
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

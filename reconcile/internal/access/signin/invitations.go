package signin

import (
	"context"
	"errors"
	"fmt"
	"net/http"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/access/iam"
)

// InvitationPath is the page of an invitation. Its token is in the query parameter [LinkParameter].
const InvitationPath = "/signin/invitation"

var errInvalidInvitation = &api.Error{
	Code: api.CodeUnauthenticated, Message: "this invitation has expired, or was used or replaced",
	Remedy: "sign in with your password, or ask an administrator for a new link",
}

// createInvitation needs the same permissions as replacing the operator's token, since the link gives the same access.
func createInvitation(ctx context.Context, c *extension.MethodContext, in api.OperatorRef) (api.SignInLinkOut, error) {
	if err := iam.CheckCanModifyOperator(ctx, c, in.Name); err != nil {
		return api.SignInLinkOut{}, err
	}
	token := newToken()
	out := api.SignInLinkOut{Operator: in.Name, Path: InvitationPath + "?" + LinkParameter + "=" + token}
	err := c.Tx.QueryRow(ctx, `
WITH replaced AS (DELETE FROM mesh.signin_links WHERE operator = $2 AND invitation)
INSERT INTO mesh.signin_links (token_sha256, operator, operator_token, expires, invitation, invited_by)
SELECT $1, name, token_sha256, least(expires, mesh.mesh_now() + $3), true, (SELECT name FROM mesh.operators WHERE name = $4) FROM mesh.operators
WHERE name = $2 AND NOT EXISTS (SELECT FROM mesh.oidc_identities WHERE operator = $2)
RETURNING expires`, extension.TokenHash(token), in.Name, api.MaxLinkValidity, c.Caller.Name).Scan(&out.Expires)
	switch {
	case errors.Is(err, pgx.ErrNoRows):
		return api.SignInLinkOut{}, &api.Error{
			Code: api.CodeConflict, Message: in.Name + " signs in with OIDC, and so has no password here", Remedy: "reset the password at the provider",
		}
	case err != nil:
		return api.SignInLinkOut{}, fmt.Errorf("store an invitation for %s: %w", in.Name, err)
	case !out.Expires.After(c.Clock.Now()):
		return api.SignInLinkOut{}, &api.Error{
			Code: api.CodeConflict, Message: "the access of " + in.Name + " has expired", Remedy: "to extend it: mesh operator token " + in.Name + " --out FILE",
		}
	}
	settings, err := readSettings(ctx, c.Tx)
	if err != nil {
		return api.SignInLinkOut{}, err
	}
	out.PublicURL = settings.PublicURL
	return out, nil
}

func readInvitation(ctx context.Context, q extension.Queryer, token string) (who account, err error) {
	err = q.QueryRow(ctx, `
SELECT o.name, o.token_sha256, coalesce(l.invited_by, '')
FROM mesh.signin_links l JOIN mesh.operators o ON (o.name, o.token_sha256) = (l.operator, l.operator_token)
WHERE l.token_sha256 = $1 AND l.invitation AND l.expires > mesh.mesh_now()`, extension.TokenHash(token)).Scan(&who.operator, &who.tokenHash, &who.invitedBy)
	if errors.Is(err, pgx.ErrNoRows) {
		return who, errInvalidInvitation
	}
	if err != nil {
		return who, fmt.Errorf("look up an invitation: %w", err)
	}
	return who, nil
}

// InvitedOperator returns the operator whose password an invitation's token would set, without using the invitation up.
func (s *Service) InvitedOperator(ctx context.Context, token string) (string, error) {
	who, err := readInvitation(ctx, s.host.Store, token)
	return who.operator, err
}

// AcceptInvitation uses up an invitation, sets the password, and signs in this browser instead of all others.
func (s *Service) AcceptInvitation(w http.ResponseWriter, r *http.Request, token, password string) error {
	ctx := r.Context()
	a, err := readInvitation(ctx, s.host.Store, token)
	if err != nil {
		return err
	}
	who := a.principal
	if err := checkNewPassword(who.operator, password); err != nil {
		return err
	}
	if err := s.known.begin(s.host.Clock.Now()); err != nil {
		return err
	}
	a.password = hashPassword(password)
	s.known.end()
	err = s.startSession(w, r, api.SessionByLink, func(tx pgx.Tx) (principal, error) {
		if err := lockToken(ctx, tx, who, errInvalidInvitation); err != nil {
			return who, err
		}
		if _, err := readInvitation(ctx, tx, token); err != nil { // another request may have used it
			return who, err
		}
		return who, a.store(r, tx, "setPassword")
	})
	if err == nil {
		a.rememberBrowser(w)
	}
	return err
}

// InvitedBy returns the other operators whose present password link the operator has issued.
func InvitedBy(ctx context.Context, q extension.Queryer, operator string) (names []string, _ error) {
	return store.Value[[]string](ctx, q, "list the password links that the operator has issued", `
SELECT array_agg(name) FROM mesh.signin_passwords JOIN mesh.operators ON (name, token_sha256) = (operator, operator_token)
WHERE invited_by = $1 AND name <> $1`, operator)
}

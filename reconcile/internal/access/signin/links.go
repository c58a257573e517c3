package signin

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

func validateLink(in api.SignInLinkIn) error {
	if limit := int(api.MaxLinkValidity.Seconds()); in.ValidSeconds < 0 || in.ValidSeconds > limit {
		return fmt.Errorf("validSeconds must be 1 to %d, or 0 for the default, got %d", limit, in.ValidSeconds)
	}
	return nil
}

func createLink(ctx context.Context, c *extension.MethodContext, in api.SignInLinkIn) (api.SignInLinkOut, error) {
	validity := api.DefaultLinkValidity
	if in.ValidSeconds > 0 {
		validity = time.Duration(in.ValidSeconds) * time.Second
	}
	token := newToken()
	out := api.SignInLinkOut{Operator: c.Caller.Name, Path: LinkPath + "?" + LinkParameter + "=" + token}
	// OIDC users get no link, which would let them renew a session without the provider.
	err := c.Tx.QueryRow(ctx, `
INSERT INTO mesh.signin_links (token_sha256, operator, operator_token, expires)
SELECT $1, name, token_sha256, least(expires, mesh.mesh_now() + $3) FROM mesh.operators
WHERE name = $2 AND NOT EXISTS (SELECT FROM mesh.oidc_identities WHERE operator = $2)
RETURNING expires`, extension.TokenHash(token), c.Caller.Name, validity).Scan(&out.Expires)
	if errors.Is(err, pgx.ErrNoRows) {
		return api.SignInLinkOut{}, &api.Error{
			Code: api.CodeForbidden, Message: c.Caller.Name + " has no operator token and so cannot create a sign-in link",
		}
	}
	if err != nil {
		return api.SignInLinkOut{}, fmt.Errorf("store a sign-in link for %s: %w", c.Caller.Name, err)
	}
	settings, err := readSettings(ctx, c.Tx)
	if err != nil {
		return api.SignInLinkOut{}, err
	}
	out.PublicURL = settings.PublicURL
	return out, nil
}

var errInvalidLink = &api.Error{
	Code: api.CodeUnauthenticated, Message: "this sign-in link has expired or was already used", Remedy: "run mesh dashboard for a new link",
}

// LinkOperator returns the operator that a link's token would sign in, without using the link up.
func (s *Service) LinkOperator(ctx context.Context, token string) (string, error) {
	var operator string
	err := s.host.Store.QueryRow(ctx, `
SELECT o.name FROM mesh.signin_links l JOIN mesh.operators o ON (o.name, o.token_sha256) = (l.operator, l.operator_token)
WHERE l.token_sha256 = $1 AND NOT l.invitation AND l.expires > mesh.mesh_now()`, extension.TokenHash(token)).Scan(&operator)
	if errors.Is(err, pgx.ErrNoRows) {
		return "", errInvalidLink
	}
	if err != nil {
		return "", fmt.Errorf("look up a sign-in link: %w", err)
	}
	return operator, nil
}

// RedeemLink uses up a link's token, starts a session and sets its cookie on w. r must be a POST, because chat
// programs and mail scanners fetch the links that they see.
func (s *Service) RedeemLink(w http.ResponseWriter, r *http.Request, token string) error {
	if r.Method != http.MethodPost {
		return &api.Error{Code: api.CodeUnsupported, Message: "a sign-in link must be redeemed with POST"}
	}
	ctx := r.Context()
	return s.startSession(w, r, api.SessionByLink, func(tx pgx.Tx) (who principal, err error) {
		err = tx.QueryRow(ctx, `
DELETE FROM mesh.signin_links l USING mesh.operators o
WHERE l.token_sha256 = $1 AND NOT l.invitation AND l.expires > mesh.mesh_now() AND (o.name, o.token_sha256) = (l.operator, l.operator_token)
RETURNING l.operator, l.operator_token`, extension.TokenHash(token)).Scan(&who.operator, &who.tokenHash)
		if errors.Is(err, pgx.ErrNoRows) {
			return who, errInvalidLink
		}
		if err != nil {
			return who, fmt.Errorf("redeem a sign-in link: %w", err)
		}
		return who, nil
	})
}

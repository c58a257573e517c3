package signin

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/access/iam"
)

func listSessions(ctx context.Context, c *extension.MethodContext, _ api.None) (out api.SessionListOut, err error) {
	rows, err := c.Tx.Query(ctx, `
SELECT s.id, s.operator, s.method, s.address, s.user_agent, s.created, least(s.expires, o.expires)
FROM mesh.sessions s JOIN mesh.operators o ON (o.name, o.token_sha256) = (s.operator, s.operator_token)
WHERE least(s.expires, o.expires) > mesh.mesh_now() ORDER BY s.created DESC, s.id`)
	if err == nil {
		out.Sessions, err = pgx.CollectRows(rows, pgx.RowToStructByPos[api.Session])
	}
	if err != nil {
		return out, fmt.Errorf("list sessions: %w", err)
	}
	return out, nil
}

func validateRevocation(in api.SessionRevokeIn) error {
	if (in.ID == "") == (in.Operator == "") {
		return errors.New("set exactly one of id and operator")
	}
	return nil
}

func revokedResources(in api.SessionRevokeIn) []extension.Resource {
	if in.ID != "" {
		return []extension.Resource{{Type: "session", ID: in.ID}}
	}
	return []extension.Resource{{Type: "operator", ID: in.Operator}}
}

func revokeSessions(ctx context.Context, c *extension.MethodContext, in api.SessionRevokeIn) (out api.SessionRevokeOut, err error) {
	operator := in.Operator
	if in.ID != "" {
		err := c.Tx.QueryRow(ctx, `SELECT operator FROM mesh.sessions WHERE id = $1`, in.ID).Scan(&operator)
		if errors.Is(err, pgx.ErrNoRows) {
			return out, &api.Error{Code: api.CodeNotFound, Message: "session " + in.ID + " not found", Remedy: "mesh session ls"}
		}
		if err != nil {
			return out, fmt.Errorf("read session %s: %w", in.ID, err)
		}
	}
	if err := iam.CheckCanModifyOperator(ctx, c, operator); err != nil {
		return out, err
	}
	err = c.Tx.QueryRow(ctx, `
WITH links AS (DELETE FROM mesh.signin_links WHERE operator = $2),
  ended AS (DELETE FROM mesh.sessions WHERE id = $1 OR operator = $2 RETURNING operator, operator_token, expires)
SELECT count(*) FROM ended s JOIN mesh.operators o ON (o.name, o.token_sha256) = (s.operator, s.operator_token)
WHERE least(s.expires, o.expires) > mesh.mesh_now()`, in.ID, in.Operator).Scan(&out.Revoked)
	if err != nil {
		return out, fmt.Errorf("revoke the sessions of %s: %w", operator, err)
	}
	return out, nil
}

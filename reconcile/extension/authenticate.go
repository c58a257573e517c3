package extension

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
)

// Authenticator identifies the caller of an HTTP request.
type Authenticator interface {
	// Authenticate returns an UNAUTHENTICATED [api.Error] if the caller is unknown.
	Authenticate(r *http.Request) (Caller, error)
}

// Operators is an [Authenticator] that looks up bearer tokens in the mesh.operators table.
type Operators struct {
	Store *store.Pool
}

// Authenticate looks up the bearer token by its SHA-256. Only hashes are stored, so reading the table reveals
// no token.
func (o Operators) Authenticate(r *http.Request) (Caller, error) {
	scheme, token, _ := strings.Cut(r.Header.Get("Authorization"), " ")
	token = strings.TrimSpace(token)
	if !strings.EqualFold(scheme, "Bearer") || token == "" {
		return Caller{}, unauthenticatedError("missing bearer token")
	}
	var caller Caller
	err := o.Store.QueryRow(r.Context(), `
SELECT name, actions FROM mesh.operators WHERE token_sha256 = $1 AND coalesce(expires > mesh.mesh_now(), true)`, TokenHash(token)).
		Scan(&caller.Name, &caller.Actions)
	if errors.Is(err, pgx.ErrNoRows) {
		return Caller{}, unauthenticatedError("unknown or expired token")
	}
	if err != nil {
		return Caller{}, fmt.Errorf("look up the operator for a bearer token: %w", err)
	}
	return caller, nil
}

func unauthenticatedError(message string) error {
	return &api.Error{
		Code: api.CodeUnauthenticated, Message: message,
		Remedy: "use the operator token from your context file, or ask an administrator for a new one; " +
			"if none works, run mesh setup USER@HOST again; on the first node, run mesh-genesis repair as root",
	}
}

// TokenHash returns the hash under which an operator's token is stored.
func TokenHash(token string) []byte {
	sum := sha256.Sum256([]byte(token))
	return sum[:]
}

// PutOperator creates an operator with all permissions, or replaces the token of an existing operator.
func PutOperator(ctx context.Context, tx pgx.Tx, name, token string) error {
	return store.Exec(ctx, tx, "create or update operator "+name, `
INSERT INTO mesh.operators (name, token_sha256) VALUES ($1, $2)
ON CONFLICT (name) DO UPDATE SET token_sha256 = EXCLUDED.token_sha256`, name, TokenHash(token))
}

// Allows reports whether one of the caller's permission patterns matches action. In a pattern such as
// mesh:*:read, * matches any one colon-separated segment.
func (c Caller) Allows(action string) bool {
	for _, pattern := range c.Actions {
		if permissionPatternMatchesAction(pattern, action) {
			return true
		}
	}
	return false
}

func permissionPatternMatchesAction(pattern, action string) bool {
	want, have := strings.Split(pattern, ":"), strings.Split(action, ":")
	if len(want) != len(have) {
		return false
	}
	for i, segment := range want {
		if segment != "*" && segment != have[i] {
			return false
		}
	}
	return true
}

// AddOperator creates an operator that has no permissions until it is granted a role. It returns false if the
// operator already exists. If expiresAt is nil, the token never expires.
func AddOperator(ctx context.Context, tx pgx.Tx, name, token string, expiresAt *time.Time) (bool, error) {
	added, err := tx.Exec(ctx, `
INSERT INTO mesh.operators (name, token_sha256, actions, expires) VALUES ($1, $2, '{}', $3) ON CONFLICT DO NOTHING`,
		name, TokenHash(token), expiresAt)
	if err != nil {
		return false, fmt.Errorf("add operator %s: %w", name, err)
	}
	return added.RowsAffected() > 0, nil
}

// LockOperatorToken reports whether an operator still has the token with the given hash, and if so locks the operator until tx ends.
func LockOperatorToken(ctx context.Context, tx pgx.Tx, name string, tokenHash []byte) (bool, error) {
	locked, err := tx.Exec(ctx, `SELECT FROM mesh.operators WHERE (name, token_sha256) = ($1, $2) FOR UPDATE`, name, tokenHash)
	if err != nil {
		return false, fmt.Errorf("lock operator %s: %w", name, err)
	}
	return locked.RowsAffected() > 0, nil
}

// SetOperatorToken replaces an operator's token and its expiry.
func SetOperatorToken(ctx context.Context, tx pgx.Tx, name, token string, expires *time.Time) error {
	return store.Exec(ctx, tx, "replace the token for operator "+name, `
UPDATE mesh.operators SET token_sha256 = $2, expires = $3, renewed = CASE WHEN expires = $3 THEN renewed ELSE mesh.mesh_now() END WHERE name = $1`,
		name, TokenHash(token), expires)
}

// RemoveOperator deletes an operator, which invalidates its token.
func RemoveOperator(ctx context.Context, tx pgx.Tx, name string) error {
	return store.Exec(ctx, tx, "remove operator "+name, `DELETE FROM mesh.operators WHERE name = $1`, name)
}

// SetOperatorExpiry changes when an operator's token expires, without replacing the token.
func SetOperatorExpiry(ctx context.Context, tx pgx.Tx, name string, expires time.Time) error {
	return store.Exec(ctx, tx, "set the expiry of operator "+name, `UPDATE mesh.operators SET expires = $2 WHERE name = $1`, name, expires)
}

// RevokeAllTokens gives every operator a token that nobody knows. That also ends their passwords, sign-ins and links.
func RevokeAllTokens(ctx context.Context, tx pgx.Tx) error {
	return store.Exec(ctx, tx, "revoke the operators' tokens", `UPDATE mesh.operators SET token_sha256 = sha256(uuid_send(gen_random_uuid()))`)
}

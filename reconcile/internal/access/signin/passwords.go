package signin

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// Login is an operator's name and password.
type Login struct{ Operator, Password string }

var errWrongPassword = &api.Error{
	Code: api.CodeUnauthenticated, Message: "the name or password is wrong", Remedy: "an administrator can send you a link that sets a new password",
}

// account is an operator who has a password.
type account struct {
	principal
	password  passwordHash
	invitedBy string
	expires   *time.Time // of the operator's token
}

// readAccount returns an account with an empty hash if the operator is unknown or expired, or has no password.
func (s *Service) readAccount(ctx context.Context, operator string) (account, error) {
	a := account{operator: operator, password: emptyHash()}
	err := s.host.Store.QueryRow(ctx, `
SELECT o.token_sha256, o.expires, p.salt, p.hash, p.memory_kib, p.passes, p.invited_by
FROM mesh.signin_passwords p JOIN mesh.operators o ON (o.name, o.token_sha256) = (p.operator, p.operator_token)
WHERE o.name = $1 AND coalesce(o.expires > mesh.mesh_now(), true)`, operator).
		Scan(&a.tokenHash, &a.expires, &a.password.salt, &a.password.hash, &a.password.memoryKiB, &a.password.passes, &a.invitedBy)
	if err != nil && !errors.Is(err, pgx.ErrNoRows) {
		return a, fmt.Errorf("look up a password: %w", err)
	}
	return a, nil
}

// PasswordOrigin describes how an operator got a password.
type PasswordOrigin struct {
	InvitedBy string // created the link, and so could have chosen the password
}

// Passwords returns an entry for each operator who has a password. The caller must check who may see them.
func (s *Service) Passwords(ctx context.Context) (origins map[string]*PasswordOrigin, err error) {
	return store.Value[map[string]*PasswordOrigin](ctx, s.host.Store, "list the operators who have a password", `
SELECT coalesce(jsonb_object_agg(o.name, jsonb_build_object('InvitedBy', p.invited_by)), '{}')
FROM mesh.signin_passwords p JOIN mesh.operators o ON (o.name, o.token_sha256) = (p.operator, p.operator_token)`)
}

// verify checks a login. It holds no database connection while it waits for the hash.
func (s *Service) verify(r *http.Request, login Login) (account, error) {
	a, err := s.readAccount(r.Context(), login.Operator)
	if err != nil {
		return a, err
	}
	limits, budgets := s.limitsFor(r, login.Operator, a.password)
	if err := limits.begin(s.host.Clock.Now(), budgets...); err != nil {
		return a, err
	}
	if a.password.matches(login.Password) {
		limits.end(budgets...)
		return a, nil
	}
	limits.end()
	if a.password.hash != nil { // any other name may be a password in the wrong field
		s.host.Log.Warn("wrong dashboard password", "operator", a.operator, "address", clientAddress(r))
	}
	return a, errWrongPassword
}

// startPasswordSession signs a verified account in, unless its password has changed since. change may update the account in the
// same transaction.
func (s *Service) startPasswordSession(w http.ResponseWriter, r *http.Request, verified account, change func(pgx.Tx, *account) error) error {
	var a account
	err := s.startSession(w, r, api.SessionByPassword, func(tx pgx.Tx) (principal, error) {
		a = verified
		if err := lockToken(r.Context(), tx, a.principal, errWrongPassword); err != nil {
			return principal{}, err
		}
		current, err := tx.Exec(r.Context(), `SELECT FROM mesh.signin_passwords WHERE (operator, hash) = ($1, $2)`, a.operator, a.password.hash)
		if err != nil {
			return principal{}, fmt.Errorf("read the password of %s: %w", a.operator, err)
		}
		if current.RowsAffected() == 0 {
			return principal{}, errWrongPassword
		}
		if change != nil {
			err = change(tx, &a)
		}
		return a.principal, err
	})
	if err == nil {
		a.rememberBrowser(w)
	}
	return err
}

// lockToken serialises the changes of an operator's credentials. It returns refusal if the token has been replaced.
func lockToken(ctx context.Context, tx pgx.Tx, who principal, refusal error) error {
	current, err := extension.LockOperatorToken(ctx, tx, who.operator, who.tokenHash)
	if err != nil {
		return err
	}
	if !current {
		return refusal
	}
	return nil
}

func (a account) rememberBrowser(w http.ResponseWriter) {
	setCookie(w, browserCookie, a.password.signBrowser(rand.Text()), browserLifetime)
}

// store saves the password, ends the operator's sessions and unused links, and audits that as event.
func (a account) store(r *http.Request, tx pgx.Tx, event string) error {
	_, err := tx.Exec(r.Context(), `
WITH links AS (DELETE FROM mesh.signin_links WHERE operator = $1), ended AS (DELETE FROM mesh.sessions WHERE operator = $1)
INSERT INTO mesh.signin_passwords (operator, operator_token, salt, hash, memory_kib, passes, invited_by) VALUES ($1, $2, $3, $4, $5, $6, $7)
ON CONFLICT (operator) DO UPDATE SET operator_token = $2, salt = $3, hash = $4, memory_kib = $5, passes = $6, invited_by = $7`,
		a.operator, a.tokenHash, a.password.salt, a.password.hash, a.password.memoryKiB, a.password.passes, a.invitedBy)
	if err != nil {
		return fmt.Errorf("store the password of %s: %w", a.operator, err)
	}
	return audit(r, tx, a.operator, event, extension.AuditDone, "operator/"+a.operator)
}

// SignInWithPassword starts a session and sets its cookie on w. It returns next if that is a path on this site, and otherwise "/".
func (s *Service) SignInWithPassword(w http.ResponseWriter, r *http.Request, login Login, next string) (string, error) {
	verified, err := s.verify(r, login)
	if err != nil {
		return "", err
	}
	return localPath(next), s.startPasswordSession(w, r, verified, nil)
}

// ChangePassword replaces a login's password, and signs in this browser instead of all others.
func (s *Service) ChangePassword(w http.ResponseWriter, r *http.Request, login Login, password string) error {
	if err := checkNewPassword(login.Operator, password); err != nil {
		return err
	}
	verified, err := s.verify(r, login)
	if err != nil {
		return err
	}
	hash := hashPassword(password)
	return s.startPasswordSession(w, r, verified, func(tx pgx.Tx, a *account) error {
		a.password = hash
		return a.store(r, tx, "setPassword")
	})
}

// ReplaceToken returns a new API token for a login, with the old one's expiry, and signs in this browser instead of all others.
// It requires the password, because a token outlasts a session.
func (s *Service) ReplaceToken(w http.ResponseWriter, r *http.Request, login Login) (string, error) {
	verified, err := s.verify(r, login)
	if err != nil {
		return "", err
	}
	token := newToken()
	return token, s.startPasswordSession(w, r, verified, func(tx pgx.Tx, a *account) error {
		if err := extension.SetOperatorToken(r.Context(), tx, a.operator, token, a.expires); err != nil {
			return err
		}
		a.tokenHash = extension.TokenHash(token)
		return a.store(r, tx, "replaceToken")
	})
}

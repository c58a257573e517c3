package signin

import (
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// SessionCookie names the cookie that holds a session's token. The prefix makes browsers reject the cookie
// from other hosts of the same domain, and over plain HTTP.
const SessionCookie = "__Host-mesh-session"

// sessionLifetime is not extended by use. It bounds how long a user who was removed at the OIDC provider
// retains access.
const sessionLifetime = 12 * time.Hour

func newToken() string { return rand.Text() + rand.Text() }

// setCookie sets a cookie, or deletes it if lifetime is negative. SameSite is Lax, because a Strict cookie is
// not sent on the redirects that follow the OIDC provider's.
func setCookie(w http.ResponseWriter, name, value string, lifetime time.Duration) {
	w.Header().Set("Cache-Control", "no-store")
	http.SetCookie(w, &http.Cookie{
		Name: name, Value: value, Path: "/", MaxAge: int(lifetime.Seconds()), Secure: true, HttpOnly: true, SameSite: http.SameSiteLaxMode,
	})
}

// Authenticate returns the operator whose session cookie r carries, or an UNAUTHENTICATED error. It costs one
// query. A page that stays open must call it again regularly, to notice that the session has ended.
func (s *Service) Authenticate(r *http.Request) (extension.Caller, error) {
	const remedy = "run mesh dashboard for a sign-in link"
	cookie, err := r.Cookie(SessionCookie)
	if err != nil {
		return extension.Caller{}, &api.Error{Code: api.CodeUnauthenticated, Message: "you are not signed in", Remedy: remedy}
	}
	var caller extension.Caller
	err = s.host.Store.QueryRow(r.Context(), `
SELECT o.name, o.actions FROM mesh.sessions s JOIN mesh.operators o ON (o.name, o.token_sha256) = (s.operator, s.operator_token)
WHERE s.token_sha256 = $1 AND least(s.expires, o.expires) > mesh.mesh_now()`, extension.TokenHash(cookie.Value)).Scan(&caller.Name, &caller.Actions)
	if errors.Is(err, pgx.ErrNoRows) {
		return extension.Caller{}, &api.Error{Code: api.CodeUnauthenticated, Message: "your session has ended", Remedy: remedy}
	}
	if err != nil {
		return extension.Caller{}, fmt.Errorf("look up a session: %w", err)
	}
	return caller, nil
}

// principal is an operator whose identity has been verified.
type principal struct {
	operator  string
	tokenHash []byte   // hash of the operator's token; the session ends when the token is replaced
	resources []string // added to the sign-in's audit record
}

// startSession signs in the operator that identify returns, in one transaction with it. The new session
// replaces the browser's previous one.
func (s *Service) startSession(w http.ResponseWriter, r *http.Request, method string, identify func(pgx.Tx) (principal, error)) error {
	ctx, id, token := r.Context(), strings.ToLower(rand.Text()[:12]), newToken()
	err := s.host.Transact(ctx, func(tx pgx.Tx) error {
		who, err := identify(tx)
		if err != nil {
			return err
		}
		if err := endSession(tx, r); err != nil {
			return err
		}
		_, err = tx.Exec(ctx, `
INSERT INTO mesh.sessions (id, token_sha256, operator, operator_token, method, address, user_agent, expires)
VALUES ($1, $2, $3, $4, $5, $6, $7, mesh.mesh_now() + $8)`,
			id, extension.TokenHash(token), who.operator, who.tokenHash, method, clientAddress(r), excerpt(r.UserAgent()), sessionLifetime)
		if err != nil {
			return fmt.Errorf("store a session for %s: %w", who.operator, err)
		}
		return audit(r, tx, who.operator, method, extension.AuditDone, append(who.resources, "session/"+id)...)
	})
	if err == nil {
		setCookie(w, SessionCookie, token, sessionLifetime)
	}
	return err
}

// SignOut ends the session of r, if it has one, and deletes its cookie.
func (s *Service) SignOut(w http.ResponseWriter, r *http.Request) error {
	err := s.host.Transact(r.Context(), func(tx pgx.Tx) error { return endSession(tx, r) })
	if err == nil {
		setCookie(w, SessionCookie, "", -time.Second)
	}
	return err
}

func endSession(tx pgx.Tx, r *http.Request) error {
	cookies := r.CookiesNamed(SessionCookie)
	if len(cookies) == 0 {
		return nil
	}
	var id, operator string
	err := tx.QueryRow(r.Context(), `DELETE FROM mesh.sessions WHERE token_sha256 = $1 RETURNING id, operator`, extension.TokenHash(cookies[0].Value)).
		Scan(&id, &operator)
	if errors.Is(err, pgx.ErrNoRows) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("delete a session: %w", err)
	}
	return audit(r, tx, operator, "signout", extension.AuditDone, "session/"+id)
}

// clientAddress returns the IP address of the browser, or of a reverse proxy other than the mesh's ingress.
func clientAddress(r *http.Request) string {
	address, _, _ := net.SplitHostPort(r.RemoteAddr)
	return address
}

// audit records a sign-in or sign-out as the method sessions/<event>.
func audit(r *http.Request, tx pgx.Tx, operator, event, outcome string, resources ...string) error {
	return extension.Audit(r.Context(), tx, extension.AuditRecord{
		Caller: operator, Method: "sessions/" + event, Action: "mesh:signin:" + event, Outcome: outcome,
		Resources: append(resources, "address/"+clientAddress(r)),
	})
}

package signin

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"net/http"
	"strings"
	"time"
	"unicode"
)

const (
	attemptCookie   = "__Host-mesh-oidc"
	attemptLifetime = 15 * time.Minute
	maxNextPath     = 2048
)

// attempt is an OIDC sign-in in progress. It is stored only in the browser's cookie, so any controller can
// finish it and anonymous requests write nothing to the database.
type attempt struct {
	secret string // the state, nonce and PKCE verifier are derived from it
	next   string // local path to open after signing in
}

func (a attempt) state() string    { return a.derive("state") }
func (a attempt) nonce() string    { return a.derive("nonce") }
func (a attempt) verifier() string { return a.derive("verifier") }

func (a attempt) derive(purpose string) string {
	mac := hmac.New(sha256.New, []byte(a.secret))
	mac.Write([]byte(purpose))
	return base64.RawURLEncoding.EncodeToString(mac.Sum(nil))
}

func (a attempt) encode() string {
	return a.secret + "." + base64.RawURLEncoding.EncodeToString([]byte(a.next))
}

// readAttempt returns the attempt in r's cookie, if r's state parameter belongs to it.
func readAttempt(r *http.Request) (a attempt, ok bool) {
	cookie, err := r.Cookie(attemptCookie)
	if err != nil {
		return attempt{}, false
	}
	a, ok = parseAttempt(cookie.Value)
	return a, ok && hmac.Equal([]byte(a.state()), []byte(r.URL.Query().Get("state")))
}

func parseAttempt(value string) (a attempt, ok bool) {
	secret, encoded, _ := strings.Cut(value, ".")
	next, err := base64.RawURLEncoding.DecodeString(encoded)
	return attempt{secret: secret, next: localPath(string(next))}, err == nil && secret != ""
}

// localPath returns path if a redirect to it stays on this site, and "/" otherwise. Browsers read a backslash
// as a slash, and drop tabs and newlines.
func localPath(path string) string {
	if !strings.HasPrefix(path, "/") || strings.HasPrefix(path, "//") || len(path) > maxNextPath ||
		strings.ContainsFunc(path, func(r rune) bool { return r == '\\' || unicode.IsControl(r) }) {
		return "/"
	}
	return path
}

package registry

import (
	"bytes"
	"crypto/ed25519"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"
)

// Actions a token can allow in a repository.
const (
	ActionPull   = "pull"
	ActionPush   = "push"
	ActionDelete = "delete"
)

// Actions a token can allow in the registry as a whole, with [WholeRegistry] as the repository.
const (
	ActionList    = "list"    // list all repositories
	ActionCollect = "collect" // run garbage collection
)

// WholeRegistry is the repository pattern for registry-wide actions. It is not a valid repository name.
const WholeRegistry = "_registry"

// ErrToken is wrapped by every token verification error.
var ErrToken = errors.New("token refused")

// Claims holds a token's subject, permissions and validity period.
type Claims struct {
	Subject  string   // identifies the bearer in logs, such as "host/n1"
	Access   []Access // the token's permissions; anything not listed is denied
	IssuedAt time.Time
	Expires  time.Time // zero means no expiry
}

// Access allows actions on the repositories that match a pattern; see [MatchRepository].
type Access struct {
	Repository string   `json:"repository"`
	Actions    []string `json:"actions"`
}

type tokenHeader struct {
	Algorithm string `json:"alg"`
	Type      string `json:"typ"`
}

type tokenClaims struct {
	Subject  string   `json:"sub"`
	Access   []Access `json:"access"`
	IssuedAt int64    `json:"iat"`
	Expires  int64    `json:"exp,omitempty"`
}

// maxTokenBytes is the maximum length of a token. It limits how much unauthenticated input is parsed.
const maxTokenBytes = 16 << 10

// SignToken returns a JWT (RFC 7519) signed with EdDSA (RFC 8037).
func SignToken(key ed25519.PrivateKey, claims Claims) string {
	body := tokenClaims{Subject: claims.Subject, Access: claims.Access, IssuedAt: claims.IssuedAt.Unix()}
	if !claims.Expires.IsZero() {
		body.Expires = claims.Expires.Unix()
	}
	signed := encodeJWTSegment(tokenHeader{Algorithm: "EdDSA", Type: "JWT"}) + "." + encodeJWTSegment(body)
	return signed + "." + base64.RawURLEncoding.EncodeToString(ed25519.Sign(key, []byte(signed)))
}

func encodeJWTSegment(v any) string {
	text, err := json.Marshal(v)
	if err != nil {
		panic(err) // v contains only strings and numbers
	}
	return base64.RawURLEncoding.EncodeToString(text)
}

// VerifyToken verifies a token from [SignToken] and returns its claims. It always uses EdDSA, and rejects a
// header that specifies another algorithm.
func VerifyToken(public ed25519.PublicKey, token string, now time.Time) (Claims, error) {
	if len(token) > maxTokenBytes {
		return Claims{}, fmt.Errorf("%w: longer than %d bytes", ErrToken, maxTokenBytes)
	}
	parts := strings.Split(token, ".")
	if len(parts) != 3 {
		return Claims{}, fmt.Errorf("%w: a JWT must have three segments", ErrToken)
	}
	signature, err := base64.RawURLEncoding.Strict().DecodeString(parts[2])
	if err != nil {
		return Claims{}, fmt.Errorf("%w: signature is not base64url", ErrToken)
	}
	if !ed25519.Verify(public, []byte(parts[0]+"."+parts[1]), signature) {
		return Claims{}, fmt.Errorf("%w: signature does not match", ErrToken)
	}
	var header tokenHeader
	if err := decodeJWTSegment(parts[0], &header); err != nil || header.Algorithm != "EdDSA" || header.Type != "JWT" {
		return Claims{}, fmt.Errorf("%w: header does not specify an EdDSA JWT", ErrToken)
	}
	var body tokenClaims
	if err := decodeJWTSegment(parts[1], &body); err != nil {
		return Claims{}, fmt.Errorf("%w: decode JWT claims: %w", ErrToken, err)
	}
	claims := Claims{Subject: body.Subject, Access: body.Access, IssuedAt: time.Unix(body.IssuedAt, 0)}
	if body.Expires != 0 {
		claims.Expires = time.Unix(body.Expires, 0)
		if !now.Before(claims.Expires) {
			return Claims{}, fmt.Errorf("%w: expired at %s", ErrToken, claims.Expires.UTC().Format(time.RFC3339))
		}
	}
	return claims, nil
}

func decodeJWTSegment(segment string, into any) error {
	text, err := base64.RawURLEncoding.Strict().DecodeString(segment)
	if err != nil {
		return err
	}
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(into); err != nil {
		return err
	}
	if _, err := decoder.Token(); err != io.EOF {
		return errors.New("trailing data after the JWT segment's JSON")
	}
	return nil
}

// Allows reports whether the claims permit an action on a repository.
func (c Claims) Allows(repository, action string) bool {
	return slices.ContainsFunc(c.Access, func(a Access) bool {
		return slices.Contains(a.Actions, action) && MatchRepository(a.Repository, repository)
	})
}

// MatchRepository reports whether a repository name matches a pattern. A "*" in the pattern matches exactly
// one path component, except that a final "*" matches one or more.
func MatchRepository(pattern, repository string) bool {
	want, have := strings.Split(pattern, "/"), strings.Split(repository, "/")
	for i, component := range want {
		if i >= len(have) {
			return false
		}
		if component == "*" {
			if i == len(want)-1 {
				return true
			}
			continue
		}
		if component != have[i] {
			return false
		}
	}
	return len(want) == len(have)
}

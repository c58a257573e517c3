package control

import (
	"cmp"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"slices"

	"github.com/mesh-control/mesh/internal/network/ingress/access"
)

// Password is a login for HTTP basic authentication.
type Password struct {
	ID   string `json:"id"`
	User string `json:"user"`
	Salt string `json:"salt"`
	Hash string `json:"hash,omitempty"` // from [HashPassword]
}

// HashPassword is fast, because every request needs it and a slow hash would let any visitor use up the ingress's CPU. The
// result must therefore be protected like a private key.
func HashPassword(salt, password string) string {
	mac := hmac.New(sha256.New, []byte(salt))
	mac.Write([]byte(password))
	return hex.EncodeToString(mac.Sum(nil))
}

// Accepts reports whether a visitor's login is p.
func (p Password) Accepts(user, password string) bool {
	return hmac.Equal([]byte(HashPassword(p.Salt, password)), []byte(p.Hash)) && user == p.User
}

// storedBackend is a backend in [BackendsFile]. If it has a route with a password, its address is in a field that older
// ingresses do not read. They would ignore the password, and this way they cannot reach the container. A condition hides it
// from the ingresses that know only passwords.
type storedBackend struct {
	Backend
	ProtectedAddress  string `json:"protected-address,omitempty"`
	RestrictedAddress string `json:"restricted-address,omitempty"`
}

func encodeBackends(backends []Backend) []storedBackend {
	stored := make([]storedBackend, len(backends))
	for i, b := range backends {
		stored[i].Backend = b
		switch {
		case slices.ContainsFunc(b.Routes, func(r Route) bool { return access.ParseIDs(r.PasswordID).HasCondition() }):
			stored[i].Address, stored[i].RestrictedAddress = "", b.Address
		case slices.ContainsFunc(b.Routes, func(r Route) bool { return r.PasswordID != "" }):
			stored[i].Address, stored[i].ProtectedAddress = "", b.Address
		}
	}
	return stored
}

func decodeBackends(stored []storedBackend) (backends []Backend) {
	for _, b := range stored {
		b.Address = cmp.Or(b.RestrictedAddress, b.ProtectedAddress, b.Address)
		backends = append(backends, b.Backend)
	}
	return backends
}

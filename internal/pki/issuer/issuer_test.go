package issuer_test

import (
	"crypto/tls"
	"crypto/x509"
	"strings"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/pki/issuer"
	"github.com/mesh-control/mesh/schema"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// A different certificate would restart every application that uses a database at the next push.
func TestDatabaseCAIsTheSameInEveryRelease(t *testing.T) {
	const want = "sha256:dbe235b67a38bf8068c4a028d6e64f7c4891c3b921bf3bfa15094cb0606d2c1c"
	if got := schema.Digest([]byte(must(issuer.New([]byte("key")).DatabaseCA()))); got != want {
		t.Errorf("digest of the CA = %s, want %s", got, want)
	}
}

func TestDatabaseCertificateVerifiesOnlyWithItsCA(t *testing.T) {
	mesh := issuer.New([]byte("key"))
	secret := must(mesh.DatabaseSecret("10.0.0.5"))
	leaf := must(tls.X509KeyPair(secret, secret)).Leaf
	databaseCA := must(mesh.DatabaseCA())
	for name, c := range map[string]struct {
		ca, host string
		want     bool
	}{
		"node's address":       {databaseCA, "10.0.0.5", true},
		"node-postgres's name": {databaseCA, "localhost", true},
		"another address":      {databaseCA, "10.0.0.6", false},
		"git CA":               {must(mesh.GitAccess()).Credential(time.Now()).CA, "10.0.0.5", false},
		"another mesh":         {must(issuer.New([]byte("other")).DatabaseCA()), "10.0.0.5", false},
	} {
		roots := x509.NewCertPool()
		roots.AppendCertsFromPEM([]byte(c.ca))
		if _, err := leaf.Verify(x509.VerifyOptions{Roots: roots, DNSName: c.host}); (err == nil) != c.want {
			t.Errorf("%s: error = %v, want verified = %v", name, err, c.want)
		}
	}
}

func TestGitServerAcceptsOnlyCurrentTokensOfItsMesh(t *testing.T) {
	mesh, now := issuer.New([]byte("key")), time.Unix(2_000_000_000, 0)
	server := must(issuer.ParseGitServer(must(mesh.GitServerSecret("10.0.0.5"))))
	token := func(i *issuer.Issuer, expires time.Time) string {
		return must(i.GitAccess()).Credential(expires).Password
	}
	for name, c := range map[string]struct {
		password string
		want     bool
	}{
		"current":      {token(mesh, now.Add(time.Second)), true},
		"expired":      {token(mesh, now), false},
		"edited":       {strings.Replace(token(mesh, now), "2", "3", 1), false},
		"another mesh": {token(issuer.New([]byte("other")), now.Add(time.Hour)), false},
		"empty":        {"", false},
	} {
		if got := server.Accepts(c.password, now); got != c.want {
			t.Errorf("%s: accepted = %v, want %v", name, got, c.want)
		}
	}
}

func FuzzParseGitServer(f *testing.F) {
	mesh := issuer.New([]byte("key"))
	f.Add(must(mesh.GitServerSecret("10.0.0.5")))
	f.Add(must(mesh.DatabaseSecret("10.0.0.5")))
	f.Add([]byte("a random secret from an older controller"))
	f.Fuzz(func(t *testing.T, secret []byte) {
		server, err := issuer.ParseGitServer(secret)
		if err != nil {
			return
		}
		now := time.Now()
		if own := server.Credential(now.Add(time.Hour)).Password; !server.Accepts(own, now) || server.Accepts(string(secret), now) {
			t.Errorf("the server of secret %q must accept its own token and nothing else", secret)
		}
	})
}

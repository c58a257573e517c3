package registrytest

import (
	"crypto/ecdsa"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/test/testenv"
)

// Each runs test in two parallel subtests. One uses Mesh's embedded registry. The other uses Distribution 2.8
// (docker-registry) with Distribution's token authentication.
func Each(t *testing.T, test func(t *testing.T, store *Registry)) {
	t.Helper()
	t.Run("embedded", func(t *testing.T) { t.Parallel(); test(t, Start(t)) })
	t.Run("distribution-2.8", func(t *testing.T) { t.Parallel(); test(t, StartDistribution(t)) })
}

// StartDistribution runs Debian's docker-registry until the test ends.
func StartDistribution(t testing.TB) *Registry {
	t.Helper()
	return StartDistributionAt(t, tmpfsDir(t))
}

// StartDistributionAt is like StartDistribution but stores its data in dir.
func StartDistributionAt(t testing.TB, dir string) *Registry {
	t.Helper()
	testenv.SkipShort(t)
	ca, err := pki.NewCA("registry test")
	requireNoError(t, err)
	caPEM, _, err := ca.PEM()
	requireNoError(t, err)
	certificate, key, err := ca.Issue("registry", []string{"127.0.0.1", "localhost"})
	requireNoError(t, err)
	config := testenv.RegistryConfig{
		Dir: dir, Certificate: writeTempFile(t, "certificate.pem", certificate), Key: writeTempFile(t, "key.pem", key),
		TokenRoots: writeTempFile(t, "ca.pem", caPEM),
	}
	process := testenv.StartDockerRegistry(t, config)
	signer, err := newTokenSigner(ca)
	requireNoError(t, err)
	return &Registry{
		URL: "https://" + process.Address, Address: process.Address, Addresses: []string{process.Address},
		CA: string(caPEM), Fingerprint: pki.Fingerprint(ca.Cert), Dir: process.Dir, Process: process, token: signer.signToken,
	}
}

func writeTempFile(t testing.TB, name string, text []byte) string {
	t.Helper()
	name = filepath.Join(t.TempDir(), name)
	requireNoError(t, os.WriteFile(name, text, 0o600))
	return name
}

// tokenSigner creates tokens for Distribution. Each embeds the signing certificate, which chains to a root
// that the registry trusts.
type tokenSigner struct {
	key         *ecdsa.PrivateKey
	certificate []byte // DER-encoded signing certificate
}

func newTokenSigner(ca *pki.CA) (tokenSigner, error) {
	certificate, key, err := ca.Issue("tokens", nil)
	if err != nil {
		return tokenSigner{}, err
	}
	first, _ := pem.Decode(certificate)
	block, _ := pem.Decode(key)
	parsed, err := x509.ParsePKCS8PrivateKey(block.Bytes)
	if err != nil {
		return tokenSigner{}, err
	}
	return tokenSigner{key: parsed.(*ecdsa.PrivateKey), certificate: first.Bytes}, nil
}

// testRepositories lists the repositories that tests use. The Distribution registry does not support
// wildcards in access tokens, so wildcards are expanded against this list.
var testRepositories = []string{
	"modules/web", "modules/web/server", "modules/web/program", "modules/web/base", "modules/db", "modules/db/server",
	"modules/db/again", "modules/db/pinned", "modules/old", "modules/old/server", "library/postgres",
	"carried/docker.io/library/postgres", "modules/builder/toolchain-go", "modules/builder/upstream-images",
}

type resourceActions struct {
	Type    string   `json:"type"`
	Name    string   `json:"name"`
	Actions []string `json:"actions"`
}

func (s tokenSigner) signToken(pattern string, actions []string) string {
	var access []resourceActions
	for _, name := range testRepositories {
		if repositoryMatchesPattern(pattern, name) {
			access = append(access, resourceActions{Type: "repository", Name: name, Actions: actions})
		}
	}
	if pattern == "*" {
		access = append(access, resourceActions{Type: "registry", Name: "catalog", Actions: []string{"*"}})
	}
	now := time.Now()
	signed := encodeJWTSegment(map[string]any{
		"typ": "JWT", "alg": "ES256", "x5c": []string{base64.StdEncoding.EncodeToString(s.certificate)},
	}) + "." + encodeJWTSegment(map[string]any{
		"iss": testenv.TokenIssuer, "aud": testenv.TokenService, "sub": "test", "jti": rand.Text(), "access": access,
		"iat": now.Unix(), "nbf": now.Add(-time.Minute).Unix(), "exp": now.Add(time.Hour).Unix(),
	})
	sum := sha256.Sum256([]byte(signed))
	r, v, err := ecdsa.Sign(rand.Reader, s.key, sum[:])
	if err != nil {
		panic(err) // cannot fail with a generated key
	}
	signature := make([]byte, 64)
	r.FillBytes(signature[:32])
	v.FillBytes(signature[32:])
	return signed + "." + base64.RawURLEncoding.EncodeToString(signature)
}

func encodeJWTSegment(v any) string {
	text, err := json.Marshal(v)
	if err != nil {
		panic(err) // v contains only strings and numbers
	}
	return base64.RawURLEncoding.EncodeToString(text)
}

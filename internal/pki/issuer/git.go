package issuer

import (
	"crypto/hmac"
	"crypto/tls"
	"encoding/hex"
	"encoding/pem"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/mesh-control/mesh/internal/git/upload"
	"github.com/mesh-control/mesh/schema"
)

const tokenKeyBlock = "MESH GIT TOKEN KEY"

// GitAccess creates and verifies the credentials that read a mesh's built-in git servers.
type GitAccess struct {
	ca       string
	tokenKey []byte
}

// GitServer is a catalogue's parsed [Issuer.GitServerSecret].
type GitServer struct {
	GitAccess
	Certificate tls.Certificate
}

// GitAccess returns the source of credentials for the built-in git servers.
func (i *Issuer) GitAccess() (GitAccess, error) {
	ca, err := i.gitCA()
	return GitAccess{ca: ca.certificate, tokenKey: i.derive("git token key")}, err
}

// GitServerSecret returns the certificate chain, key and token key for the git server at a node's addresses, as PEM.
func (i *Issuer) GitServerSecret(addresses ...string) ([]byte, error) {
	ca, err := i.gitCA()
	if err != nil {
		return nil, err
	}
	secret, err := ca.issue("git", addresses)
	return append(secret, encodePEM(tokenKeyBlock, i.derive("git token key"))...), err
}

// ParseGitServer parses the result of [Issuer.GitServerSecret].
func ParseGitServer(secret []byte) (*GitServer, error) {
	pair, err := tls.X509KeyPair(secret, secret)
	if err != nil {
		return nil, fmt.Errorf("load the git server's certificate: %w", err)
	}
	ca := encodePEM("CERTIFICATE", pair.Certificate[len(pair.Certificate)-1])
	for block, rest := pem.Decode(secret); block != nil; block, rest = pem.Decode(rest) {
		if block.Type == tokenKeyBlock && len(block.Bytes) > 0 {
			return &GitServer{ca: string(ca), tokenKey: block.Bytes, Certificate: pair}, nil
		}
	}
	return nil, errors.New("the git server's secret has no token key")
}

// For returns the access that a repository needs. Each snapshot has its own, and no other token reads it.
func (a GitAccess) For(repository string) GitAccess {
	if module := upload.ModuleOf(repository); module != "" {
		a.tokenKey = sign(a.tokenKey, "snapshot "+module)
	}
	return a
}

// Credential returns a credential that reads the repositories until it expires.
func (a GitAccess) Credential(expires time.Time) *schema.RepositoryCredential {
	return &schema.RepositoryCredential{User: "mesh", Password: a.token(strconv.FormatInt(expires.Unix(), 10)), CA: a.ca}
}

// Accepts reports whether password is that of a credential that has not expired.
func (a GitAccess) Accepts(password string, now time.Time) bool {
	expiry, _, _ := strings.Cut(password, ".")
	seconds, err := strconv.ParseInt(expiry, 10, 64)
	return err == nil && now.Unix() < seconds && hmac.Equal([]byte(password), []byte(a.token(expiry)))
}

func (a GitAccess) token(expiry string) string {
	return expiry + "." + hex.EncodeToString(sign(a.tokenKey, expiry))
}

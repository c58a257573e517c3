package testenv

import (
	"crypto/tls"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/schema"
)

// Remote is a repository's URL and credential for one transport.
type Remote struct {
	Name, URL  string
	Credential *schema.RepositoryCredential
}

// Remotes serves the repository until the test ends, and returns a Remote for each transport: file, HTTP and
// HTTPS with a password, and SSH.
func (r *Repo) Remotes() []Remote {
	r.t.Helper()
	handler := requireBasicAuth(gitHandler(filepath.Dir(r.Bare)))
	plain := httptest.NewServer(handler)
	r.t.Cleanup(plain.Close)
	secure := httptest.NewUnstartedServer(handler)
	secure.TLS = &tls.Config{Certificates: []tls.Certificate{trustedCertificate(r.t)}, MinVersion: tls.VersionTLS12}
	secure.StartTLS()
	r.t.Cleanup(secure.Close)
	server := GitSSH(r.t, filepath.Dir(r.Bare))
	name := filepath.Base(r.Bare)
	member := &schema.RepositoryCredential{User: memberName, Password: memberPassword}
	return []Remote{
		{"file", "file://" + r.Bare, nil},
		{"http", plain.URL + "/" + name, member},
		{"https", secure.URL + "/" + name, member},
		{"ssh", server.URL(name), server.Credential()},
	}
}

// Credentials for HTTP basic authentication.
const memberName, memberPassword = "somebody", "canary-word"

func requireBasicAuth(repositories http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if user, password, _ := r.BasicAuth(); user != memberName || password != memberPassword {
			w.Header().Set("WWW-Authenticate", "Basic")
			http.Error(w, "authentication required", http.StatusUnauthorized)
			return
		}
		repositories.ServeHTTP(w, r)
	})
}

// issueTrustedCertificate creates a CA, adds it to SSL_CERT_FILE, and returns a server certificate signed by
// it.
var issueTrustedCertificate = sync.OnceValues(func() (tls.Certificate, error) {
	ca, err := pki.NewCA("testenv")
	if err != nil {
		return tls.Certificate{}, err
	}
	certificate, key, err := ca.Issue("localhost", []string{"127.0.0.1"})
	if err != nil {
		return tls.Certificate{}, err
	}
	root, _, err := ca.PEM()
	if err != nil {
		return tls.Certificate{}, err
	}
	dir, err := servers.tempDir("authority")
	if err != nil {
		return tls.Certificate{}, err
	}
	// Trust the test CA by setting SSL_CERT_FILE. The system's CAs stay trusted, because Go also reads the
	// system certificate directory.
	file := filepath.Join(dir, "ca.pem")
	if known, err := os.ReadFile(os.Getenv("SSL_CERT_FILE")); err == nil {
		root = append(root, known...)
	}
	if err := os.WriteFile(file, root, 0o600); err != nil {
		return tls.Certificate{}, err
	}
	if err := os.Setenv("SSL_CERT_FILE", file); err != nil {
		return tls.Certificate{}, err
	}
	return tls.X509KeyPair(certificate, key)
})

// trustedCertificate returns a server certificate that this process trusts. Call it before the process first
// verifies a certificate, because Go loads the system roots only once.
func trustedCertificate(t testing.TB) tls.Certificate {
	t.Helper()
	certificate, err := issueTrustedCertificate()
	must(t, err)
	return certificate
}

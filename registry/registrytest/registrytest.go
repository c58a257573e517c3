// Package registrytest runs real registries for tests, with TLS, tokens and temporary storage. [Start] runs
// Mesh's embedded registry, [StartDistribution] runs Distribution 2.8, and [Each] runs a test against both.
package registrytest

import (
	"context"
	"crypto/ed25519"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/registry/server"
)

// Leaks returns a goleak option that ignores a goroutine which the Distribution library starts for each
// server and cannot stop. Use it in the TestMain of packages that start a registry.
func Leaks() goleak.Option {
	return goleak.IgnoreAnyFunction("github.com/docker/go-events.(*Broadcaster).run")
}

// Registry is a running registry.
type Registry struct {
	URL         string             // https://127.0.0.1:port
	Address     string             // 127.0.0.1:port
	Addresses   []string           // all listen addresses, in the order given
	CA          string             // PEM-encoded CA certificate
	Fingerprint string             // the CA's fingerprint
	Key         ed25519.PrivateKey // token signing key; embedded registry only
	Dir         string             // storage directory
	// Process is the docker-registry process. It is nil for the embedded registry.
	Process *testenv.DockerRegistry

	token func(pattern string, actions []string) string
}

// Start runs the embedded registry until the test ends. It listens on loopback and on any additional
// addresses, such as "172.17.0.1:0".
func Start(t testing.TB, listen ...string) *Registry {
	t.Helper()
	return StartAt(t, tmpfsDir(t), listen...)
}

// tmpfsDir returns a temporary directory, in memory if possible, because a registry fsyncs every blob.
func tmpfsDir(t testing.TB) string {
	t.Helper()
	dir, err := os.MkdirTemp("/dev/shm", "mesh-registry-")
	if err != nil {
		return t.TempDir()
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	return dir
}

// StartAt is like Start but stores its data in dir.
func StartAt(t testing.TB, dir string, listen ...string) *Registry {
	t.Helper()
	hosts := []string{"127.0.0.1", "localhost", "172.17.0.1"}
	for _, address := range listen {
		host, _, err := net.SplitHostPort(address)
		requireNoError(t, err)
		hosts = append(hosts, host)
	}
	id := newServerCredentials(t, hosts...)
	server, err := server.New(server.Config{
		Dir: dir, Certificate: id.certificate, Key: id.key, Public: id.public,
		Listen: append([]string{"127.0.0.1:0"}, listen...), Log: slog.New(slog.DiscardHandler),
	})
	requireNoError(t, err)
	ctx, stop := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- server.Serve(ctx) }()
	t.Cleanup(func() {
		stop()
		if err := <-ended; err != nil {
			t.Errorf("serve registry: %v", err)
		}
	})
	return id.newRegistry(dir, server.Addresses())
}

// serverCredentials holds a test registry's TLS certificate and token key pair.
type serverCredentials struct {
	ca               string // PEM-encoded CA certificate
	fingerprint      string
	certificate, key []byte // PEM-encoded TLS server certificate and key
	public           ed25519.PublicKey
	private          ed25519.PrivateKey
}

func newServerCredentials(t testing.TB, hosts ...string) serverCredentials {
	t.Helper()
	ca, err := pki.NewCA("registry test")
	requireNoError(t, err)
	caPEM, _, err := ca.PEM()
	requireNoError(t, err)
	certificate, key, err := ca.Issue("registry", hosts)
	requireNoError(t, err)
	public, private, err := ed25519.GenerateKey(nil)
	requireNoError(t, err)
	return serverCredentials{string(caPEM), pki.Fingerprint(ca.Cert), certificate, key, public, private}
}

// newRegistry returns the Registry value for an already running server that uses these credentials.
func (i serverCredentials) newRegistry(dir string, addresses []string) *Registry {
	return &Registry{
		URL: "https://" + addresses[0], Address: addresses[0], Addresses: addresses, CA: i.ca,
		Fingerprint: i.fingerprint, Key: i.private, Dir: dir,
		token: func(pattern string, actions []string) string {
			return registry.SignToken(i.private, registry.Claims{
				Subject: "test", IssuedAt: time.Now(), Access: []registry.Access{{Repository: pattern, Actions: actions}},
			})
		},
	}
}

// Token returns a token that allows actions on the repositories matching pattern.
func (r *Registry) Token(pattern string, actions ...string) string { return r.token(pattern, actions) }

// Empty deletes all stored content. This takes effect immediately, because the registries do not cache.
func (r *Registry) Empty(t testing.TB) {
	t.Helper()
	requireNoError(t, os.RemoveAll(filepath.Join(r.Dir, "docker")))
}

// Blob returns a blob's storage directory. Its content is in the file named "data".
func (r *Registry) Blob(digest string) string {
	hex := strings.TrimPrefix(digest, "sha256:")
	return filepath.Join(r.Dir, "docker/registry/v2/blobs/sha256", hex[:2], hex)
}

// Lose deletes a blob from storage and leaves the references to it dangling.
func (r *Registry) Lose(t testing.TB, digest string) {
	t.Helper()
	if err := os.RemoveAll(r.Blob(digest)); err != nil {
		t.Error(err) // t.Fatal is not allowed here, because HTTP handler goroutines also call Lose
	}
}

// Age moves the modification time of every stored file back by d.
func (r *Registry) Age(t testing.TB, d time.Duration) {
	t.Helper()
	requireNoError(t, filepath.WalkDir(r.Dir, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		info, err := entry.Info()
		if err != nil {
			return err
		}
		at := info.ModTime().Add(-d)
		return os.Chtimes(path, at, at)
	}))
}

func repositoryMatchesPattern(pattern, name string) bool {
	claims := registry.Claims{Access: []registry.Access{{Repository: pattern, Actions: []string{registry.ActionPull}}}}
	return claims.Allows(name, registry.ActionPull)
}

// Config returns a client configuration with full permissions.
func (r *Registry) Config() registry.Config {
	return registry.Config{
		URL: r.URL, Fingerprint: r.Fingerprint,
		Token: r.Token("*", registry.ActionPull, registry.ActionPush, registry.ActionDelete, registry.ActionList, registry.ActionCollect),
	}
}

// Client returns a client with full permissions. It is closed when the test ends.
func (r *Registry) Client(t testing.TB) *registry.Client {
	t.Helper()
	return Client(t, r.Config())
}

// Client creates a client that is closed when the test ends.
func Client(t testing.TB, config registry.Config) *registry.Client {
	t.Helper()
	client, err := registry.NewClient(config)
	requireNoError(t, err)
	t.Cleanup(client.Close)
	return client
}

func requireNoError(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

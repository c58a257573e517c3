package main

import (
	"crypto/tls"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"strings"
	"sync"
	"testing"

	"github.com/mesh-control/mesh/builder/buildertest"
	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/schema"
)

// brokerProxy is a TLS proxy for the broker, with a replaceable certificate.
type brokerProxy struct {
	address string
	broker  string

	mu       sync.Mutex
	config   *tls.Config
	open     []net.Conn
	accepted int // connections on which the client accepted the certificate
}

// newBrokerProxy starts a proxy for the broker at an AMQP URL.
func newBrokerProxy(t *testing.T, broker string) *brokerProxy {
	t.Helper()
	u, err := url.Parse(broker)
	if err != nil {
		t.Fatal(err)
	}
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	f := &brokerProxy{address: listener.Addr().String(), broker: u.Host}
	t.Cleanup(func() { _ = listener.Close(); f.closeConnections() })
	go func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			go f.forward(conn)
		}
	}()
	return f
}

// rotateCertificate installs a new certificate, closes all connections and returns the new fingerprint.
func (f *brokerProxy) rotateCertificate(t *testing.T) string {
	t.Helper()
	ca, err := pki.NewCA("front")
	if err != nil {
		t.Fatal(err)
	}
	cert, key, err := ca.Issue("front", []string{"127.0.0.1"})
	if err != nil {
		t.Fatal(err)
	}
	config, err := pki.ServerConfig(cert, key)
	if err != nil {
		t.Fatal(err)
	}
	pin, err := pki.FingerprintPEM(cert)
	if err != nil {
		t.Fatal(err)
	}
	f.mu.Lock()
	f.config, f.accepted = config, 0
	f.mu.Unlock()
	f.closeConnections()
	return pin
}

func (f *brokerProxy) closeConnections() {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, c := range f.open {
		_ = c.Close()
	}
	f.open = nil
}

func (f *brokerProxy) forward(conn net.Conn) {
	f.mu.Lock()
	client := tls.Server(conn, f.config)
	f.open = append(f.open, client)
	f.mu.Unlock()
	defer client.Close()
	// In TLS 1.3, a successful handshake on the server side does not prove that the client trusts the
	// certificate. So count a connection as accepted only once the client sends data.
	first := make([]byte, 8)
	if _, err := io.ReadFull(client, first); err != nil {
		return
	}
	f.mu.Lock()
	f.accepted++
	f.mu.Unlock()
	//nolint:gosec // only the builder's certificate check is under test
	broker, err := tls.Dial("tcp", f.broker, &tls.Config{InsecureSkipVerify: true})
	if err != nil {
		return
	}
	defer broker.Close()
	f.mu.Lock()
	f.open = append(f.open, broker)
	f.mu.Unlock()
	if _, err := broker.Write(first); err != nil {
		return
	}
	go func() { _, _ = io.Copy(broker, client); _ = broker.Close() }()
	_, _ = io.Copy(client, broker)
}

func (f *brokerProxy) acceptedCount() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.accepted
}

// proxiedCredential returns a builder credential that connects through the proxy.
func (l *builderFixture) proxiedCredential(t *testing.T, f *brokerProxy, pin string) schema.Credential {
	t.Helper()
	u, err := url.Parse(l.BuilderURL("one"))
	if err != nil {
		t.Fatal(err)
	}
	u.Host = f.address
	return schema.Credential{URL: u.String(), Fingerprint: pin}
}

// replaceCredential atomically replaces a credential file.
func replaceCredential(t *testing.T, file string, c schema.Credential) {
	t.Helper()
	if err := os.Rename(writeCredential(t, c), file); err != nil {
		t.Fatal(err)
	}
}

// eventually waits until done() returns true, and prints the builder's log on timeout.
func eventually(t *testing.T, p *builderProcess, name string, done func() bool) {
	t.Helper()
	testenv.Eventually(t, buildertest.Patience, name, done, p.log.String)
}

// mustBuild requests a build and waits until it has succeeded. It skips the results of other builds, which the
// builder repeats if it lost the connection before it had acknowledged their jobs.
func (l *builderFixture) mustBuild(t *testing.T, id string, p *builderProcess) {
	t.Helper()
	l.Order(schema.Job{ID: id, Repository: l.repo.URL(), Path: "m"})
	for deadline := timeout(); ; {
		select {
		case result := <-l.Results:
			if result.ID != id {
				continue
			}
			if result.Outcome != schema.OutcomeBuilt {
				t.Fatalf("build %s: outcome = %s (%+v), want built\n%s", id, result.Outcome, result.Error, p.log)
			}
			return
		case <-deadline:
			t.Fatalf("no result for build %s\n%s", id, p.log)
		}
	}
}

// A builder without CA certificates, as in a minimal container, must still accept the broker by its
// fingerprint.
func TestPinnedCertificateNeedsNoTrustStore(t *testing.T) {
	l := newBuilderFixture(t)
	l.writeModule("m")
	l.repo.Commit("a module")
	none := []string{"SSL_CERT_FILE=/nonexistent", "SSL_CERT_DIR=/nonexistent"}
	p := startBuilder(t, "run", "022", none, "--broker-credential",
		writeCredential(t, schema.Credential{URL: l.BuilderURL("one"), Fingerprint: l.Fingerprint}),
		"--store-credential", l.store, "--work", t.TempDir(), "--name", "one")
	l.mustBuild(t, "without-a-bundle", p)
}

func TestBuilderRejectsBrokerWithWrongCertificate(t *testing.T) {
	l := newBuilderFixture(t)
	l.writeModule("m")
	l.repo.Commit("a module")
	f := newBrokerProxy(t, l.BuilderURL("one"))
	pin := f.rotateCertificate(t)
	file := writeCredential(t, l.proxiedCredential(t, f, pin))
	p := startBuilder(t, "run", "022", nil, "--broker-credential", file, "--store-credential", l.store, "--work", t.TempDir(), "--name", "one")
	l.mustBuild(t, "issued", p)

	another := f.rotateCertificate(t)
	eventually(t, p, "both connections log the fingerprint mismatch", func() bool {
		return strings.Count(p.log.String(), "does not match the fingerprint") >= 2
	})
	if n := f.acceptedCount(); n > 0 {
		t.Errorf("the builder sent data on %d connections to an untrusted broker, want 0", n)
	}

	replaceCredential(t, file, l.proxiedCredential(t, f, another))
	l.mustBuild(t, "issued-again", p)
}

// listenAddress waits for the builder to log the address of the named server.
func (p *builderProcess) listenAddress(t *testing.T, name string) string {
	t.Helper()
	var line struct{ What, Address string }
	eventually(t, p, "the builder listens for "+name, func() bool {
		for text := range strings.Lines(p.log.String()) {
			if json.Unmarshal([]byte(text), &line) == nil && line.What == name {
				return true
			}
		}
		return false
	})
	return line.Address
}

// fetchReadyz returns the builder's response to /readyz.
func fetchReadyz(t *testing.T, p *builderProcess) (status int, text string) {
	t.Helper()
	response, err := http.Get("http://" + p.listenAddress(t, "metrics") + "/readyz")
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err != nil {
		t.Fatal(err)
	}
	return response.StatusCode, string(body)
}

func TestBuilderWithWrongPasswordIsNotReady(t *testing.T) {
	l := newBuilderFixture(t)
	l.writeModule("m")
	l.repo.Commit("a module")
	issued := l.BuilderURL("one")
	u, err := url.Parse(issued)
	if err != nil {
		t.Fatal(err)
	}
	const wrong = "the-password-of-another"
	u.User = url.UserPassword(u.User.Username(), wrong)
	file := writeCredential(t, schema.Credential{URL: u.String(), Fingerprint: l.Fingerprint})
	p := startBuilder(t, "run", "022", nil, "--broker-credential", file, "--store-credential", l.store,
		"--work", t.TempDir(), "--name", "one", "--listen-metrics", "127.0.0.1:0")
	eventually(t, p, "/readyz reports the rejected password", func() bool {
		status, text := fetchReadyz(t, p)
		return status == http.StatusServiceUnavailable && strings.Contains(text, "password not allowed")
	})
	if strings.Contains(p.log.String(), wrong) {
		t.Error("the log contains the password")
	}

	replaceCredential(t, file, schema.Credential{URL: issued, Fingerprint: l.Fingerprint})
	l.mustBuild(t, "issued", p)
	if status, text := fetchReadyz(t, p); status != http.StatusOK || text != "ok: accepting builds\n" {
		t.Errorf("/readyz with a valid credential = %d %q, want 200 and accepting builds", status, text)
	}
}

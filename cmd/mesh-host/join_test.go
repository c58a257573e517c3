package main

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/reconcile/api"
)

// fakeController is a TLS listener that counts the connections that send data, and closes them.
type fakeController struct {
	net.Listener
	done     chan struct{}
	requests int
}

func newFakeController(t *testing.T, certificate tls.Certificate) *fakeController {
	t.Helper()
	inner, err := net.Listen("tcp", "127.0.0.1:0")
	check(t, err)
	l := &fakeController{Listener: inner, done: make(chan struct{})}
	config := &tls.Config{Certificates: []tls.Certificate{certificate}, MinVersion: tls.VersionTLS12}
	go func() {
		defer close(l.done)
		for {
			conn, err := inner.Accept()
			if err != nil {
				return
			}
			_ = conn.SetDeadline(time.Now().Add(10 * time.Second))
			if n, _ := tls.Server(conn, config).Read(make([]byte, 1)); n > 0 {
				l.requests++
			}
			_ = conn.Close()
		}
	}()
	return l
}

// join runs mesh-host join against the listener. It returns the output and the number of requests received.
func (l *fakeController) join(t *testing.T, root, pin string) (out string, requests int, err error) {
	t.Helper()
	token := api.JoinToken{Mesh: "lab", URL: "https://" + l.Addr().String(), Fingerprint: pin, Node: "n2", Nonce: "canary", Expires: time.Now()}
	out, err = runMeshHost(t, "join", token.String(), "--root", root, "--engine", "none")
	_ = l.Close()
	<-l.done
	return out, l.requests, err
}

func issueCertificate(t *testing.T, ca *pki.CA, name string) tls.Certificate {
	t.Helper()
	certificate, key, err := ca.Issue(name, []string{name})
	check(t, err)
	pair, err := tls.X509KeyPair(certificate, key)
	check(t, err)
	return pair
}

// futureCertificate returns a certificate and its fingerprint. The certificate is not valid yet, which
// simulates a joining machine whose clock is behind.
func futureCertificate(t *testing.T) (tls.Certificate, string) {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	check(t, err)
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1), DNSNames: []string{pki.ControllerName},
		NotBefore: time.Now().AddDate(10, 0, 0), NotAfter: time.Now().AddDate(20, 0, 0),
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	check(t, err)
	certificate, err := x509.ParseCertificate(der)
	check(t, err)
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}, pki.Fingerprint(certificate)
}

func TestJoinSendsNothingToUntrustedServer(t *testing.T) {
	t.Parallel()
	mesh, err := pki.NewCA("lab")
	check(t, err)
	other, err := pki.NewCA("lab") // same name, different key
	check(t, err)
	late, latePin := futureCertificate(t)
	for _, c := range []struct {
		name        string
		certificate tls.Certificate
		pin         string
		wantErr     []string
	}{
		{"different CA", issueCertificate(t, other, pki.ControllerName), pki.Fingerprint(mesh.Cert),
			[]string{"is not the controller that issued the token; no data was sent", "hint: "}},
		{"different server name", issueCertificate(t, mesh, "broker.mesh"), pki.Fingerprint(mesh.Cert),
			[]string{"no data was sent", "not controller.mesh"}},
		{"not yet valid", late, latePin, []string{"no data was sent", "this machine's clock reads"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			root := t.TempDir()
			out, requests, err := newFakeController(t, c.certificate).join(t, root, c.pin)
			if err == nil {
				t.Error("join succeeded, want a refusal")
			}
			for _, word := range c.wantErr {
				if !strings.Contains(out, word) {
					t.Errorf("output does not contain %q: %s", word, out)
				}
			}
			if requests > 0 {
				t.Error("join sent data to an untrusted server")
			}
			if files, err := os.ReadDir(root); err != nil || len(files) > 0 {
				t.Errorf("files created = %v, %v, want none", files, err)
			}
		})
	}
	// Control case: with the right certificate, the listener does count a request.
	if out, requests, err := newFakeController(t, issueCertificate(t, mesh, pki.ControllerName)).join(t,
		t.TempDir(), pki.Fingerprint(mesh.Cert)); err == nil || requests == 0 {
		t.Errorf("got %d requests and error %v, want at least one request and an error: %s", requests, err, out)
	}
}

func TestJoinTokenSources(t *testing.T) {
	file := filepath.Join(t.TempDir(), "token")
	check(t, os.WriteFile(file, []byte("of-a-file\n"), 0o600))
	for _, c := range []struct {
		name, flag, argument, variable, input string
		want, wantErr                         string
	}{
		{name: "standard input", flag: "-", input: "of-input\nand more", variable: "of-the-environment", want: "of-input"},
		{name: "input without an end of line", flag: "-", input: "of-input", want: "of-input"},
		{name: "a file", flag: file, variable: "of-the-environment", want: "of-a-file"},
		{name: "the environment", variable: "of-the-environment", want: "of-the-environment"},
		{name: "an argument", argument: "of-an-argument", variable: "of-the-environment", want: "of-an-argument"},
		{name: "two places", flag: "-", argument: "of-an-argument", wantErr: "given twice"},
		{name: "no place", wantErr: "paste the whole line that mesh node invite printed"},
		{name: "nothing on standard input", flag: "-", wantErr: "there is no token"},
		{name: "a file that is not there", flag: file + "x", wantErr: "tokenx: no such file"},
	} {
		t.Setenv(tokenVariable, c.variable)
		var args []string
		if c.argument != "" {
			args = []string{c.argument}
		}
		got, err := (&options{tokenFile: c.flag}).readJoinToken(strings.NewReader(c.input), args)
		if strings.TrimSpace(got) != c.want || (err == nil) != (c.wantErr == "") || (err != nil && !strings.Contains(err.Error(), c.wantErr)) {
			t.Errorf("%s: token = %q, %v, want %q and error %q", c.name, got, err, c.want, c.wantErr)
		}
	}
	t.Setenv(tokenVariable, "of-the-environment")
	if _, err := (&options{}).readJoinToken(nil, nil); err != nil || os.Getenv(tokenVariable) != "" {
		t.Errorf("the token was not removed from the environment (error: %v)", err)
	}
}

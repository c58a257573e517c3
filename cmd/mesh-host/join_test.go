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

// listener stands where a token says that the controller is, with a certificate. Whoever
// connects and speaks is counted, and hung up on.
type listener struct {
	net.Listener
	ended chan struct{}
	spoke int
}

func newListener(t *testing.T, certificate tls.Certificate) *listener {
	t.Helper()
	inner, err := net.Listen("tcp", "127.0.0.1:0")
	check(t, err)
	l := &listener{Listener: inner, ended: make(chan struct{})}
	config := &tls.Config{Certificates: []tls.Certificate{certificate}, MinVersion: tls.VersionTLS12}
	go func() {
		defer close(l.ended)
		for {
			conn, err := inner.Accept()
			if err != nil {
				return
			}
			_ = conn.SetDeadline(time.Now().Add(10 * time.Second))
			if n, _ := tls.Server(conn, config).Read(make([]byte, 1)); n > 0 {
				l.spoke++
			}
			_ = conn.Close()
		}
	}()
	return l
}

// join lets a machine join by a token for this address, and says what it printed and how often
// it sent anything once a connection was up.
func (l *listener) join(t *testing.T, root, pin string) (out string, spoke int, err error) {
	t.Helper()
	token := api.JoinToken{Mesh: "lab", URL: "https://" + l.Addr().String(), Fingerprint: pin, Node: "n2", Nonce: "canary", Expires: time.Now()}
	out, err = meshHost(t, "join", token.String(), "--root", root, "--engine", "none")
	_ = l.Close()
	<-l.ended
	return out, l.spoke, err
}

func issued(t *testing.T, ca *pki.CA, name string) tls.Certificate {
	t.Helper()
	certificate, key, err := ca.Issue(name, []string{name})
	check(t, err)
	pair, err := tls.X509KeyPair(certificate, key)
	check(t, err)
	return pair
}

// early is a certificate that is not valid yet, as any is on a machine whose clock is behind.
func early(t *testing.T) (tls.Certificate, string) {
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

func TestS1_064_AJoinerThatIsShownAnotherCertificateSendsNothingAndSaysSo(t *testing.T) {
	t.Parallel()
	mesh, err := pki.NewCA("lab")
	check(t, err)
	other, err := pki.NewCA("lab") // by the same name
	check(t, err)
	late, latePin := early(t)
	for _, c := range []struct {
		what        string
		certificate tls.Certificate
		pin         string
		says        []string
	}{
		{"another authority's", issued(t, other, pki.ControllerName), pki.Fingerprint(mesh.Cert), []string{"is not the controller that the token speaks of, and was sent nothing", "hint: "}},
		{"another server's of the mesh", issued(t, mesh, "broker.mesh"), pki.Fingerprint(mesh.Cert), []string{"was sent nothing", "not controller.mesh"}},
		{"one of another time", late, latePin, []string{"was sent nothing", "by this machine's clock it is"}},
	} {
		t.Run(c.what, func(t *testing.T) {
			t.Parallel()
			root := t.TempDir()
			out, spoke, err := newListener(t, c.certificate).join(t, root, c.pin)
			if err == nil {
				t.Error("join succeeded, want a refusal")
			}
			for _, word := range c.says {
				if !strings.Contains(out, word) {
					t.Errorf("it does not say %q: %s", word, out)
				}
			}
			if spoke > 0 {
				t.Error("it was sent something")
			}
			if made, err := os.ReadDir(root); err != nil || len(made) > 0 {
				t.Errorf("it left %v behind, %v", made, err)
			}
		})
	}
	// The controller itself is spoken to: the count counts.
	if out, spoke, err := newListener(t, issued(t, mesh, pki.ControllerName)).join(t, t.TempDir(), pki.Fingerprint(mesh.Cert)); err == nil || spoke == 0 {
		t.Errorf("the controller heard %d times; %v: %s", spoke, err, out)
	}
}

func TestTheTokenIsReadFromWhereItIsGiven(t *testing.T) {
	file := filepath.Join(t.TempDir(), "token")
	check(t, os.WriteFile(file, []byte("of-a-file\n"), 0o600))
	for _, c := range []struct {
		what, flag, argument, variable, input string
		want, says                            string
	}{
		{what: "standard input", flag: "-", input: "of-input\nand more", variable: "of-the-environment", want: "of-input"},
		{what: "input without an end of line", flag: "-", input: "of-input", want: "of-input"},
		{what: "a file", flag: file, variable: "of-the-environment", want: "of-a-file"},
		{what: "the environment", variable: "of-the-environment", want: "of-the-environment"},
		{what: "an argument", argument: "of-an-argument", variable: "of-the-environment", want: "of-an-argument"},
		{what: "two places", flag: "-", argument: "of-an-argument", says: "given twice"},
		{what: "no place", says: "paste the whole line that mesh node invite printed"},
		{what: "nothing on standard input", flag: "-", says: "there is no token"},
		{what: "a file that is not there", flag: file + "x", says: "tokenx: no such file"},
	} {
		t.Setenv(tokenVariable, c.variable)
		var args []string
		if c.argument != "" {
			args = []string{c.argument}
		}
		got, err := (&options{token: c.flag}).joinToken(strings.NewReader(c.input), args)
		if strings.TrimSpace(got) != c.want || (err == nil) != (c.says == "") || err != nil && !strings.Contains(err.Error(), c.says) {
			t.Errorf("%s: %q, %v", c.what, got, err)
		}
	}
	t.Setenv(tokenVariable, "of-the-environment")
	if _, err := (&options{}).joinToken(nil, nil); err != nil || os.Getenv(tokenVariable) != "" {
		t.Errorf("the host that is started would have it too; %v", err)
	}
}

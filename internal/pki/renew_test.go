package pki_test

import (
	"crypto/tls"
	"crypto/x509"
	"net"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/pki"
)

const (
	day  = 24 * time.Hour
	year = 365 * day
)

// issueBackdatedCertificate returns a server certificate chain whose dates are shifted into the past by the
// given duration. It also returns the server's and the CA's private keys.
func issueBackdatedCertificate(t *testing.T, ca *pki.CA, ago time.Duration) (chain, keys []byte) {
	t.Helper()
	chain, key, err := ca.Issue("server", []string{"127.0.0.1", pki.ControllerName})
	if err != nil {
		t.Fatal(err)
	}
	cert, err := pki.ParseCertificate(chain)
	if err != nil {
		t.Fatal(err)
	}
	if chain, err = ca.Renew(cert, time.Now().Add(-ago)); err != nil {
		t.Fatal(err)
	}
	if keys, err = ca.AppendCAKey(key); err != nil {
		t.Fatal(err)
	}
	return chain, keys
}

func handshake(t *testing.T, chain, keys []byte, client *tls.Config) error {
	t.Helper()
	config, err := pki.ServerConfig(chain, keys)
	if err != nil {
		t.Fatal(err)
	}
	clientConn, serverConn := net.Pipe()
	defer clientConn.Close()
	defer serverConn.Close()
	go func() { _ = tls.Server(serverConn, config).HandshakeContext(t.Context()) }()
	return tls.Client(clientConn, client).HandshakeContext(t.Context())
}

func TestExpiredServerCertificateRenewsWithSamePins(t *testing.T) {
	t.Parallel()
	ca := newCA(t)
	chain, keys := issueBackdatedCertificate(t, ca, 3*year)
	pin, err := pki.FingerprintPEM(chain)
	if err != nil {
		t.Fatal(err)
	}
	if err := handshake(t, chain, keys, pki.ClientConfig(pin)); err != nil {
		t.Errorf("handshake with the leaf pin: %v", err)
	}
	byAuthority := pki.ClientConfig(pki.Fingerprint(ca.Cert))
	byAuthority.ServerName = pki.ControllerName
	if err := handshake(t, chain, keys, byAuthority); err != nil {
		t.Errorf("handshake with the CA pin: %v", err)
	}
	roots := x509.NewCertPool()
	roots.AddCert(ca.Cert)
	if err := handshake(t, chain, keys, &tls.Config{RootCAs: roots, ServerName: pki.ControllerName}); err != nil {
		t.Errorf("handshake with the CA as root: %v", err)
	}
	_, key, err := newCA(t).PEM()
	if err != nil {
		t.Fatal(err)
	}
	if _, err := pki.ServerConfig(chain, append(keys[:len(keys):len(keys)], key...)); err != nil {
		t.Errorf("extra key after the CA's: err = %v, want it ignored", err)
	}
}

func TestCertificateExpiresWithoutCAKey(t *testing.T) {
	t.Parallel()
	ca := newCA(t)
	chain, keys := issueBackdatedCertificate(t, ca, 3*year)
	_, caKey, err := ca.PEM()
	if err != nil {
		t.Fatal(err)
	}
	serverKey := keys[:len(keys)-len(caKey)]
	pin, err := pki.FingerprintPEM(chain)
	if err != nil {
		t.Fatal(err)
	}
	if err := handshake(t, chain, serverKey, pki.ClientConfig(pin)); err == nil {
		t.Error("an expired certificate was accepted")
	}
	_, other, err := newCA(t).PEM()
	if err != nil {
		t.Fatal(err)
	}
	if _, err := pki.ServerConfig(chain, append(serverKey[:len(serverKey):len(serverKey)], other...)); err == nil {
		t.Error("another CA's key was accepted")
	}
}

func TestCertificateRenewsBeforeExpiry(t *testing.T) {
	t.Parallel()
	ca := newCA(t)
	chain, keys := issueBackdatedCertificate(t, ca, 0)
	served, err := pki.NewServerCertificate(chain, keys)
	if err != nil {
		t.Fatal(err)
	}
	first, err := served.At(time.Now())
	if err != nil {
		t.Fatal(err)
	}
	renewals, current := 0, first.Leaf
	for at := time.Duration(0); at < 41*year; at += 30 * day {
		now := time.Now().Add(at)
		pair, err := served.At(now)
		if err != nil {
			t.Fatal(err)
		}
		if pki.ExpiresSoon(pair.Leaf, now) {
			t.Fatalf("after %s: certificate expires too soon, at %s", at, pair.Leaf.NotAfter)
		}
		if pki.Fingerprint(pair.Leaf) != pki.Fingerprint(first.Leaf) {
			t.Fatalf("after %s: the leaf pin changed", at)
		}
		authority, err := x509.ParseCertificate(pair.Certificate[1])
		if err != nil || pki.Fingerprint(authority) != pki.Fingerprint(ca.Cert) {
			t.Fatalf("after %s: the CA pin changed: %v", at, err)
		}
		roots := x509.NewCertPool()
		roots.AddCert(authority)
		if _, err := pair.Leaf.Verify(x509.VerifyOptions{Roots: roots, DNSName: pki.ControllerName, CurrentTime: now}); err != nil {
			t.Fatalf("after %s: %v", at, err)
		}
		if !pair.Leaf.Equal(current) {
			renewals, current = renewals+1, pair.Leaf
		}
	}
	if renewals < 29 || renewals > 32 { // expect one renewal every 16 months for 41 years
		t.Errorf("%d renewals in 41 years, want 29 to 32", renewals)
	}
}

package genesis_test

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/mesh-control/mesh/genesis"
	"github.com/mesh-control/mesh/internal/pki"
)

func TestRenewPreservesKeys(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	write := func(name string, text []byte) {
		t.Helper()
		name = filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(name), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(name, text, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	read := func(name string) []byte {
		t.Helper()
		text, err := os.ReadFile(filepath.Join(dir, name))
		if err != nil {
			t.Fatal(err)
		}
		return text
	}
	if err := genesis.Renew(t.Context(), dir, time.Now(), t.Output()); err == nil || !strings.Contains(err.Error(), "no installation") {
		t.Errorf("empty directory: err = %v, want no installation", err)
	}
	ca, err := pki.NewCA("mesh")
	if err != nil {
		t.Fatal(err)
	}
	cert, key, err := ca.PEM()
	if err != nil {
		t.Fatal(err)
	}
	write("genesis/keys/ca.pem", cert)
	write("genesis/keys/ca-key.pem", key)
	write("genesis/ports.json", []byte("{}"))
	servedFiles := map[string]string{"registry": "genesis/keys/registry.pem", "broker": "broker/server.crt", "postgres": "postgres/data/server.crt"}
	pins := map[string]string{}
	for name, file := range servedFiles {
		chain, _, err := ca.Issue(name, []string{"127.0.0.1"})
		if err != nil {
			t.Fatal(err)
		}
		write("genesis/keys/"+name+".pem", chain)
		write(file, chain)
		if pins[name], err = pki.FingerprintPEM(chain); err != nil {
			t.Fatal(err)
		}
	}
	const year = 365 * 24 * time.Hour
	for _, step := range []struct {
		after   time.Duration
		renewed int
	}{{0, 0}, {year, 0}, {3 * year / 2, 3}, {3 * year / 2, 0}, {19 * year, 3}} {
		var output bytes.Buffer
		now := time.Now().Add(step.after)
		if err := genesis.Renew(t.Context(), dir, now, &output); err != nil {
			t.Fatal(err)
		}
		if renewed := strings.Count(output.String(), "renewed the "); renewed != step.renewed {
			t.Errorf("after %s: renewed %d certificates, want %d: %s", step.after, renewed, step.renewed, &output)
		}
		for name, file := range servedFiles {
			cert, err := pki.ParseCertificate(read(file))
			if err != nil {
				t.Fatal(err)
			}
			if pki.Fingerprint(cert) != pins[name] || pki.ExpiresSoon(cert, now) {
				t.Errorf("after %s: %s certificate has pin %s and expires %s, want pin %s and a distant expiry",
					step.after, name, pki.Fingerprint(cert), cert.NotAfter, pins[name])
			}
		}
	}
	authority, err := pki.ParseCertificate(read("genesis/keys/ca.pem"))
	if err != nil || pki.Fingerprint(authority) != pki.Fingerprint(ca.Cert) || !authority.NotAfter.After(ca.Cert.NotAfter) {
		t.Errorf("CA expires %s, %v; want it renewed with the same key", authority.NotAfter, err)
	}
	// Simulate a renewal that was interrupted before the broker received its new certificate. The next
	// renewal must install it.
	write("broker/server.crt", []byte("old certificate"))
	if err := genesis.Renew(t.Context(), dir, time.Now().Add(19*year), t.Output()); err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(read("broker/server.crt"), read("genesis/keys/broker.pem")) {
		t.Error("the broker still has the old certificate")
	}
}

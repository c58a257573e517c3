package genesis

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/mesh-control/mesh/internal/foundation"
	"github.com/mesh-control/mesh/internal/pki"
)

// renewInterval is the time between certificate checks. Renewal becomes due months before expiry.
const renewInterval = 6 * time.Hour

// Renew renews the foundation's certificates that are due, and reports each on out. It reuses the keys, so
// pinned fingerprints stay valid, and it interrupts no connection. The controller renews its own certificate.
func Renew(ctx context.Context, dir string, now time.Time, out io.Writer) error {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return err
	}
	l := layout{dir}
	if !exists(l.keyFile("ca.pem")) {
		return fmt.Errorf("renew certificates: there is no installation in %s", dir)
	}
	ca, err := renewCA(l, now)
	if err != nil {
		return fmt.Errorf("renew CA certificate: %w", err)
	}
	servers, err := tlsServers(l)
	if err != nil {
		return fmt.Errorf("renew certificates: %w", err)
	}
	var problems []error
	for _, server := range servers {
		if !exists(server.file) {
			continue // the installation stopped before creating this server
		}
		expiry, err := server.renewIfDue(ctx, l, ca, now)
		if err != nil {
			problems = append(problems, fmt.Errorf("renew %s certificate: %w", server.name, err))
		} else if !expiry.IsZero() {
			fmt.Fprintf(out, "renewed the %s certificate, valid until %s\n", server.name, expiry.Format(time.DateOnly))
		}
	}
	return errors.Join(problems...)
}

// KeepRenewing calls [Renew] periodically until ctx is done.
func KeepRenewing(ctx context.Context, dir string, out io.Writer) {
	for ctx.Err() == nil {
		if err := Renew(ctx, dir, time.Now(), out); err != nil && ctx.Err() == nil {
			fmt.Fprintln(out, err)
		}
		select {
		case <-ctx.Done():
		case <-time.After(renewInterval):
		}
	}
}

// tlsServer is a foundation server that presents a certificate.
type tlsServer struct {
	name    string
	file    string                              // the certificate file that the server reads
	install func(context.Context, []byte) error // makes the server present a new chain
}

func tlsServers(l layout) ([]tlsServer, error) {
	p, err := readPorts(l)
	if err != nil {
		return nil, err
	}
	broker, postgres := baseBrokerConfig(l, p), basePostgresConfig(l)
	return []tlsServer{
		// The registry checks the file on every connection, so it needs no reload.
		{"registry", l.keyFile("registry.pem"), func(context.Context, []byte) error { return nil }},
		{"broker", filepath.Join(broker.Dir, "server.crt"), broker.ReplaceCertificate},
		{"postgres", filepath.Join(postgres.Dir, "data", "server.crt"), func(_ context.Context, chain []byte) error { return postgres.ReplaceCertificate(chain) }},
	}, nil
}

// renewIfDue renews the server's certificate if it is due, and returns the new expiry or the zero time. It
// updates the copy in the key directory first, so that the next call retries a failed install.
func (s tlsServer) renewIfDue(ctx context.Context, l layout, ca *pki.CA, now time.Time) (expiry time.Time, err error) {
	stored := l.keyFile(s.name + ".pem")
	chain, err := os.ReadFile(stored)
	if err != nil {
		return expiry, err
	}
	cert, err := pki.ParseCertificate(chain)
	if err != nil {
		return expiry, err
	}
	if pki.RenewalDue(cert, now) {
		if chain, err = ca.Renew(cert, now); err != nil {
			return expiry, err
		}
		if err := writeFile(stored, chain, 0o600); err != nil {
			return expiry, err
		}
		if cert, err = pki.ParseCertificate(chain); err != nil {
			return expiry, err
		}
		expiry = cert.NotAfter
	}
	served, err := os.ReadFile(s.file)
	if err != nil || string(served) == string(chain) {
		return expiry, err
	}
	return cert.NotAfter, s.install(ctx, chain)
}

func renewCA(l layout, now time.Time) (*pki.CA, error) {
	k := &keys{}
	if err := k.loadCA(l); err != nil {
		return nil, err
	}
	ca, err := k.ca.Renewed(now)
	if err != nil || ca == k.ca {
		return ca, err
	}
	cert, _, err := ca.PEM()
	if err != nil {
		return nil, err
	}
	return ca, writeFile(l.keyFile("ca.pem"), cert, 0o600)
}

// renewalCommand returns the command of the service that renews the foundation's certificates.
func (in *Installer) renewalCommand() foundation.Command {
	l := in.layout()
	return foundation.Command{Exec: l.programFile("mesh-genesis"), Args: []string{"renew", "--keep", "--dir", l.dir}, Dir: l.dir}
}

package servers

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/mesh-control/mesh/genesis/internal/fsutil"
	"github.com/mesh-control/mesh/genesis/internal/keys"
	"github.com/mesh-control/mesh/genesis/internal/layout"
	"github.com/mesh-control/mesh/genesis/internal/ports"
	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/install/foundation"
	"github.com/mesh-control/mesh/internal/pki"
)

// Renew renews the certificates of the CA and the foundation servers if they are due for renewal. It writes a
// line to w for each renewed server certificate.
func Renew(ctx context.Context, dir string, now time.Time, w io.Writer) error {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return err
	}
	l := layout.Layout{Dir: dir}
	if !files.Exists(l.KeyFile("ca.pem")) {
		return fmt.Errorf("renew certificates: there is no installation in %s", dir)
	}
	ca, err := keys.RenewCA(l, now)
	if err != nil {
		return fmt.Errorf("renew CA certificate: %w", err)
	}
	servers, err := tlsServers(l)
	if err != nil {
		return fmt.Errorf("renew certificates: %w", err)
	}
	var problems []error
	for _, server := range servers {
		if !files.Exists(server.file) {
			continue // the installation stopped before creating this server
		}
		expiry, err := server.renewCertificateIfDue(ctx, l, ca, now)
		if err != nil {
			problems = append(problems, fmt.Errorf("renew %s certificate: %w", server.name, err))
		} else if !expiry.IsZero() {
			fmt.Fprintf(w, "renewed the %s certificate, valid until %s\n", server.name, expiry.Format(time.DateOnly))
		}
	}
	return errors.Join(problems...)
}

// tlsServer is a foundation server that presents a certificate.
type tlsServer struct {
	name    string
	file    string                              // the certificate file that the server reads
	install func(context.Context, []byte) error // makes the running server use a new PEM certificate chain
}

func tlsServers(l layout.Layout) ([]tlsServer, error) {
	p, err := ports.Read(l)
	if err != nil {
		return nil, err
	}
	if services, err := l.ReadExternal(); err != nil || (services.HasDatabase() && services.HasBroker()) {
		return nil, err // the files of earlier servers may remain, and the registry module renews its own certificate
	}
	broker, postgres := baseBrokerConfig(l, p), basePostgresConfig(l)
	return []tlsServer{
		// The registry checks its certificate file for changes on every connection, so it needs no reload.
		{"registry", l.KeyFile("registry.pem"), func(context.Context, []byte) error { return nil }},
		{"broker", filepath.Join(broker.Dir, "server.crt"), broker.ReplaceCertificate},
		{"postgres", filepath.Join(postgres.Dir, "data", "server.crt"), func(_ context.Context, chain []byte) error {
			return postgres.ReplaceCertificate(chain)
		}},
	}, nil
}

// renewCertificateIfDue renews the server's certificate if necessary. It returns the new expiry, or the zero
// time if nothing changed.
//
// The certificate is saved in the installer's key directory before being installed on the server. If
// installing fails, the next call tries again.
func (s tlsServer) renewCertificateIfDue(ctx context.Context, l layout.Layout, ca *pki.CA, now time.Time) (expiry time.Time, err error) {
	stored := l.KeyFile(s.name + ".pem")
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
		if err := fsutil.WriteFile(stored, chain, 0o600); err != nil {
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

// certificateRenewalCommand returns the command of the service that renews the foundation's certificates.
func (f *Foundation) certificateRenewalCommand() foundation.Command {
	l := f.Layout
	return foundation.Command{Exec: l.ProgramFile("mesh-genesis"), Args: []string{"renew", "--keep", "--dir", l.Dir}, Dir: l.Dir}
}

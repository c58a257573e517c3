package reconcile

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"net/url"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/inventory"
)

// certificateTimeout limits the time to fetch a server's certificate. A server that times out is skipped,
// because other self-checks report unreachable servers.
const certificateTimeout = 3 * time.Second

// foundationRenewalRemedy is the remedy for expiring certificates of the servers that the installer started.
const foundationRenewalRemedy = "run mesh-genesis renew --dir DIR on the machine where the mesh was installed; DIR is the installation directory"

// certificatesExtension returns an extension whose self-check reports certificates that are overdue for
// renewal.
func certificatesExtension(config Config) extension.Extension {
	return extension.Extension{
		Name: "certificates",
		SelfCheck: func(ctx context.Context, c *extension.Context) ([]api.Finding, error) {
			return checkCertificateExpiry(ctx, config, c.Store, time.Now())
		},
	}
}

// tlsServer is a server whose certificate is checked for expiry.
type tlsServer struct {
	name, fix  string
	fetchChain func(context.Context) ([]*x509.Certificate, error)
}

func checkCertificateExpiry(ctx context.Context, config Config, pool *store.Pool, now time.Time) ([]api.Finding, error) {
	registries, err := inventory.Registries(ctx, pool)
	if err != nil {
		return nil, err
	}
	servers := []tlsServer{
		{"the broker", foundationRenewalRemedy, newTLSCertificateFetcher(config.Broker.URL)},
		{"the database", foundationRenewalRemedy, func(ctx context.Context) ([]*x509.Certificate, error) { return fetchDatabaseCertificates(ctx, pool) }},
	}
	for _, r := range registries {
		fix := foundationRenewalRemedy
		if r.Node != "" {
			fix = "mesh registry issue --node " + r.Node + ", then mesh push --behind"
		}
		servers = append(servers, tlsServer{"registry " + r.Name(), fix, newTLSCertificateFetcher(r.URL)})
	}
	if len(config.Certificate) > 0 {
		servers = append(servers, tlsServer{
			"the controller", "give the controller the CA key so that it can renew its own certificate; see docs/operations/certificates.md",
			func(context.Context) ([]*x509.Certificate, error) { return controllerCertificates(config, now) },
		})
	}
	found := make([][]api.Finding, len(servers))
	var wg sync.WaitGroup
	for i, server := range servers {
		wg.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, certificateTimeout)
			defer cancel()
			chain, err := server.fetchChain(ctx)
			if err == nil {
				found[i] = server.checkExpiry(chain, now)
			}
		})
	}
	wg.Wait()
	var findings []api.Finding
	for _, f := range found {
		findings = append(findings, f...)
	}
	return findings, nil
}

// checkExpiry returns a finding if a certificate in the chain has expired or is about to. It reports the
// earliest expiry.
func (s tlsServer) checkExpiry(chain []*x509.Certificate, now time.Time) []api.Finding {
	var first *x509.Certificate
	for _, cert := range chain {
		if pki.ExpiresSoon(cert, now) && (first == nil || cert.NotAfter.Before(first.NotAfter)) {
			first = cert
		}
	}
	if first == nil {
		return nil
	}
	finding := api.Finding{
		Check: "certificate.ends", Severity: extension.SeverityWarning, Fix: s.fix,
		Message: "the certificate of " + s.name + " expires on " + first.NotAfter.UTC().Format(time.DateOnly) + " and is overdue for renewal",
	}
	if now.After(first.NotAfter) {
		finding.Severity = extension.SeverityError
		finding.Message = "the certificate of " + s.name + " expired on " + first.NotAfter.UTC().Format(time.DateOnly) + ": clients cannot connect"
	}
	return []api.Finding{finding}
}

func newTLSCertificateFetcher(address string) func(context.Context) ([]*x509.Certificate, error) {
	return func(ctx context.Context) ([]*x509.Certificate, error) {
		u, err := url.Parse(address)
		if err != nil {
			return nil, err
		}
		return pki.FetchPeerCertificates(ctx, u.Host)
	}
}

func fetchDatabaseCertificates(ctx context.Context, pool *store.Pool) (chain []*x509.Certificate, err error) {
	// Open a new connection: pooled ones may predate a renewal.
	conn, err := pgx.ConnectConfig(ctx, pool.Config().ConnConfig)
	if err != nil {
		return nil, err
	}
	defer conn.Close(context.WithoutCancel(ctx))
	if secured, ok := conn.PgConn().Conn().(*tls.Conn); ok {
		chain = secured.ConnectionState().PeerCertificates
	}
	return chain, nil
}

// controllerCertificates returns the certificate chain that this process serves.
func controllerCertificates(config Config, now time.Time) (chain []*x509.Certificate, err error) {
	served, err := pki.NewServerCertificate(config.Certificate, config.Key)
	if err != nil {
		return nil, err
	}
	pair, err := served.At(now)
	if err != nil {
		return nil, err
	}
	for _, der := range pair.Certificate {
		cert, err := x509.ParseCertificate(der)
		if err != nil {
			return nil, err
		}
		chain = append(chain, cert)
	}
	return chain, nil
}

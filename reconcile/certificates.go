package reconcile

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/observe/monitoring"
)

// certificateTimeout limits the time to fetch a server's certificate. A server that times out is skipped,
// because other self-checks report unreachable servers.
const certificateTimeout = 3 * time.Second

// foundationRenewalRemedy is the remedy for expiring certificates of the servers that the installer started.
const foundationRenewalRemedy = "run mesh-genesis renew --dir DIR on the machine where the mesh was installed; DIR is the installation directory"

// externalRenewalRemedy is the remedy for servers that Mesh verifies against a CA, and does not run.
const externalRenewalRemedy = "install a new certificate from the same CA on that server"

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
	chain      []*x509.Certificate // empty if the server is unreachable or does not use TLS
}

func checkCertificateExpiry(ctx context.Context, config Config, pool *store.Pool, now time.Time) ([]api.Finding, error) {
	servers, err := fetchServerCertificates(ctx, config, pool, now)
	var findings []api.Finding
	for _, server := range servers {
		findings = append(findings, server.checkExpiry(server.chain, now)...)
	}
	return findings, err
}

// newMonitoring returns the monitoring extension, with access to the control plane's certificates.
func newMonitoring(config Config, pool *store.Pool) *monitoring.Monitoring {
	return monitoring.New(monitoring.Config{
		MetricsAuth: config.MetricsAuth, CurrentIssuer: config.newSecretStore().CurrentIssuer,
		Chain: func() ([]*x509.Certificate, error) {
			if len(config.Certificate) == 0 {
				return nil, &api.Error{Code: api.CodeUnsupported, Message: "the controller has no certificate"}
			}
			return controllerCertificates(config, time.Now())
		},
		ServerExpiries: func(ctx context.Context) (map[string]time.Time, error) {
			servers, err := fetchServerCertificates(ctx, config, pool, time.Now())
			expiries := map[string]time.Time{}
			for _, server := range servers {
				if len(server.chain) > 0 {
					first := slices.MinFunc(server.chain, func(a, b *x509.Certificate) int { return a.NotAfter.Compare(b.NotAfter) })
					expiries[strings.TrimPrefix(server.name, "the ")] = first.NotAfter
				}
			}
			return expiries, cmp.Or(err, ctx.Err())
		},
	})
}

// fetchServerCertificates returns the control plane's servers with their certificate chains.
func fetchServerCertificates(ctx context.Context, config Config, pool *store.Pool, now time.Time) ([]tlsServer, error) {
	registries, err := inventory.Registries(ctx, pool)
	if err != nil {
		return nil, err
	}
	servers := []tlsServer{
		{name: "the broker", fix: foundationRenewalRemedy, fetchChain: newTLSCertificateFetcher(config.Broker.URL)},
		{
			name: "the database", fix: foundationRenewalRemedy,
			fetchChain: func(ctx context.Context) ([]*x509.Certificate, error) { return fetchDatabaseCertificates(ctx, pool) },
		},
	}
	if config.Broker.CA != "" {
		servers[0].fix = externalRenewalRemedy
	}
	if store.HasCA(config.Database) {
		servers[1].fix = externalRenewalRemedy
	}
	for _, r := range registries {
		fix := foundationRenewalRemedy
		if r.Node != "" {
			fix = "mesh registry issue --node " + r.Node + ", then mesh push --behind"
		}
		servers = append(servers, tlsServer{name: "registry " + r.Name(), fix: fix, fetchChain: newTLSCertificateFetcher(r.URL)})
	}
	if len(config.Certificate) > 0 {
		servers = append(servers, tlsServer{
			name: "the controller", fix: "give the controller the CA key so that it can renew its own certificate; see docs/operations/certificates.md",
			fetchChain: func(context.Context) ([]*x509.Certificate, error) { return controllerCertificates(config, now) },
		})
	}
	var wg sync.WaitGroup
	for i := range servers {
		wg.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, certificateTimeout)
			defer cancel()
			servers[i].chain, _ = servers[i].fetchChain(ctx) // other self-checks report unreachable servers
		})
	}
	wg.Wait()
	return servers, nil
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

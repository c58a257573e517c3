package routing

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/network/dns01"
	"github.com/mesh-control/mesh/schema"
)

const maxCredentialsSize = 16 << 10

var dnsCredentialsSecret = extension.Secret{Name: "acme/dns"}

// wildcardOf returns the wildcard name that covers host.
func wildcardOf(host string) string {
	_, parent, _ := strings.Cut(host, ".")
	return "*." + parent
}

// dnsDomains returns the domains that are validated by DNS-01. Other names may be at another provider, so they keep HTTP-01.
func (a account) dnsDomains() []string {
	switch {
	case a.dns == nil:
		return nil
	case a.meshDomain == "":
		return a.dns.Domains
	}
	return append(slices.Clip(a.dns.Domains), a.meshDomain)
}

// usesDNS reports whether the order for a host or wildcard name is validated by DNS-01.
func (a account) usesDNS(name string) bool { return isWithin(name, a.dnsDomains()) }

// orderName returns the name for which host's ACME certificate is ordered: a wildcard, or host itself.
func (a account) orderName(host string) string {
	if _, parent, _ := strings.Cut(host, "."); slices.Contains(a.dnsDomains(), parent) && a.covers(host) {
		return wildcardOf(host)
	}
	return host
}

// configureDNS replaces the DNS provider and its credentials. Failed orders are retried at once.
func configureDNS(ctx context.Context, c *extension.MethodContext, in api.CertificateDNSIn) (_ api.None, err error) {
	if in.DNS == nil {
		err = c.Secrets.Delete(ctx, c.Tx, dnsCredentialsSecret)
	} else if err = checkDNS(*in.DNS, in.Credentials); err != nil {
		err = &api.Error{Code: api.CodeInvalidInput, Message: "DNS provider: " + err.Error(), Remedy: "mesh cert dns --help"}
	} else {
		err = c.Secrets.Put(ctx, c.Tx, dnsCredentialsSecret, []byte(in.Credentials))
	}
	if err != nil {
		return api.None{}, err
	}
	// An order in progress stays, or completeOrder would discard its certificate.
	_, err = c.Tx.Exec(ctx, `
WITH retried AS (UPDATE mesh.acme_orders SET attempts = 0, error = '', retry_at = mesh.mesh_now())
INSERT INTO mesh.acme_account (dns) VALUES ($1) ON CONFLICT (singleton) DO UPDATE SET dns = excluded.dns`, in.DNS)
	if err != nil {
		return api.None{}, fmt.Errorf("store the DNS provider: %w", err)
	}
	return api.None{}, enqueueSync(ctx, c.Context, c.Tx)
}

func checkDNS(settings api.DNSProvider, credentials string) error {
	if len(credentials) > maxCredentialsSize {
		return fmt.Errorf("the credentials exceed %d KiB", maxCredentialsSize>>10)
	}
	for _, domain := range settings.Domains {
		if err := schema.CheckHostName(domain); err != nil {
			return err
		}
	}
	_, err := dns01.NewSolver(settings, credentials)
	return err
}

func newDNSSolver(ctx context.Context, c *extension.Context, settings api.DNSProvider) (*dns01.Solver, error) {
	credentials, err := c.Secrets.Resolve(ctx, dnsCredentialsSecret)
	if err != nil {
		return nil, fmt.Errorf("read the DNS provider's credentials: %w", err)
	}
	return dns01.NewSolver(settings, string(credentials))
}

package routing

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/mesh-control/mesh/internal/hint"
	"github.com/mesh-control/mesh/internal/shortlist"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/schema"
)

// expiryWarning is the earliest that mesh doctor reports a certificate that Mesh does not renew.
const expiryWarning = 30 * 24 * time.Hour

func selfCheck(ctx context.Context, c *extension.Context) ([]api.Finding, error) {
	s, err := readState(ctx, c.Store)
	if err != nil {
		return nil, err
	}
	ingresses, err := inventory.AssignmentsTo(ctx, c.Store, schema.IngressModule)
	if err != nil {
		return nil, err
	}
	findings := slices.Concat(s.failedOrders(), s.expiringCertificates(), unconfiguredForBalancer(ingresses), s.unavailableSignIns())
	for _, node := range s.ingressNodes(s.isStuck) {
		findings = append(findings, api.Finding{
			Check: "ingress.outdated", Severity: extension.SeverityWarning,
			Message: "the ingress on " + node + " has not confirmed the current routes and certificates",
			Fix:     "check mesh node show " + node + ", and look for ingress.table in that host's log",
		})
	}
	exposed := make([][]api.Finding, len(s.exposed))
	var checking sync.WaitGroup
	for i, service := range slices.Sorted(maps.Keys(s.exposed)) {
		if finding, found := s.checkExposed(service); found {
			exposed[i] = []api.Finding{finding}
		} else {
			checking.Go(func() { exposed[i] = s.probeService(ctx, service) })
		}
	}
	checking.Wait()
	return append(findings, slices.Concat(exposed...)...), nil
}

// unconfiguredForBalancer reports the ingresses that lack a load balancer's setting which another has. They still pass its
// health checks, and an ingress that a deploy adds to a new node starts without it.
func unconfiguredForBalancer(ingresses []api.Assignment) (findings []api.Finding) {
	for _, setting := range []string{"trusted-proxies", "proxy-protocol"} {
		var value string
		var lacking []string
		for _, ingress := range ingresses {
			if value = cmp.Or(value, ingress.Settings[setting]); ingress.Settings[setting] == "" {
				lacking = append(lacking, ingress.Node)
			}
		}
		if value != "" && len(lacking) > 0 {
			findings = append(findings, api.Finding{
				Check: "ingress.balancer", Severity: extension.SeverityWarning,
				Message: setting + " is set on some ingresses, but not on " + shortlist.Join(lacking, ", ", 5) + ", where the balancer's requests may fail",
				Fix:     fmt.Sprintf("mesh assign ingress --node %s --set %q && %s", strings.Join(lacking, " --node "), setting+"="+value, hint.Apply("ingress")),
			})
		}
	}
	return findings
}

func (s *meshState) failedOrders() []api.Finding {
	var findings []api.Finding
	for _, name := range s.pendingOrders() {
		if s.orders[name].failure == "" {
			continue
		}
		host := s.worstServedHost(name)
		check := "check that the CA can reach an ingress at " + host + " on port 80"
		if s.account.usesDNS(name) {
			check = "check the provider and credentials that were given to mesh cert dns"
		}
		severity := extension.SeverityError
		if s.certificateFor(host).source == api.CertificateFromACME {
			severity = extension.SeverityWarning
		}
		findings = append(findings, api.Finding{
			Check: "certificate.acme", Event: "certificate.failed", Severity: severity, Message: s.describeFailedOrder(host),
			Fix: fmt.Sprintf("%s; Mesh retries at %s, or now with: mesh cert renew %s", check, formatTime(s.orders[name].retryAt), host),
		})
	}
	return findings
}

// worstServedHost returns one of the hosts that wait for a pending order, if possible one without an ACME certificate.
func (s *meshState) worstServedHost(name string) (worst string) {
	for _, host := range s.hosts() {
		if s.account.orderName(host) == name && s.needsOrder(host) {
			if worst = host; s.certificateFor(host).source != api.CertificateFromACME {
				break
			}
		}
	}
	return worst
}

func (s *meshState) describeFailedOrder(host string) string {
	serving := "a certificate of the mesh's own CA serves instead"
	if current := s.certificateFor(host); current.source == api.CertificateFromACME {
		serving = "the old certificate serves until " + formatTime(current.expires)
	}
	name := s.account.orderName(host)
	return fmt.Sprintf("the ACME order for %s failed, and %s: %s", name, serving, s.orders[name].failure)
}

func (s *meshState) expiringCertificates() []api.Finding {
	var findings []api.Finding
	for _, c := range s.listedCertificates() {
		if s.renews(c) || s.now.Before(c.renewAt) || c.expires.Sub(s.now) > expiryWarning {
			continue
		}
		severity, verb := extension.SeverityWarning, "expires"
		if s.now.After(c.expires) {
			severity, verb = extension.SeverityError, "expired"
		}
		findings = append(findings, api.Finding{
			Check: "certificate.ends", Severity: severity, Fix: replacementRemedy(c),
			Message: fmt.Sprintf("certificate %s %s at %s, and Mesh does not renew it", c.name, verb, formatTime(c.expires)),
		})
	}
	return findings
}

func replacementRemedy(c certificate) string {
	if c.source == api.CertificateFromOperator {
		return fmt.Sprintf("mesh cert put %s --chain FILE --key FILE, or mesh cert rm %[1]s", c.name)
	}
	return "turn ACME on for it with mesh cert acme, or supply a certificate with mesh cert put"
}

func formatTime(t time.Time) string { return t.UTC().Format("2006-01-02 15:04 MST") }

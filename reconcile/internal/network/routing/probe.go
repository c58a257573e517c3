package routing

import (
	"bufio"
	"context"
	"crypto/tls"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

const (
	probeTimeout = 3 * time.Second
	maxProbed    = 16 // ingresses
)

// probeService requests an exposed service through the current ingresses, and reports those at which it fails.
func (s *meshState) probeService(ctx context.Context, service string) []api.Finding {
	ingresses := slices.DeleteFunc(slices.Clone(s.ingresses), func(i ingress) bool { return !i.reachable || !s.isCurrent(i) })
	findings := make([]api.Finding, min(len(ingresses), maxProbed))
	var probing sync.WaitGroup
	for n, i := range ingresses[:len(findings)] {
		probing.Go(func() {
			problem, fix := s.probeIngress(ctx, i, service)
			if problem != "" && backoff.Sleep(ctx, hostsTTL) { // a gateway may not have known the host name yet
				problem, fix = s.probeIngress(ctx, i, service)
			}
			if problem != "" {
				findings[n] = api.Finding{
					Check: "ingress.exposed", Severity: extension.SeverityWarning, Fix: fix,
					Message: fmt.Sprintf("a request for %s through the ingress on %s failed: %s", service, i.node, problem),
				}
			}
		})
	}
	probing.Wait()
	return slices.DeleteFunc(findings, func(f api.Finding) bool { return f.Check == "" })
}

// probeIngress reports no problem if it cannot connect, because visitors may reach an ingress that the controller cannot.
func (s *meshState) probeIngress(ctx context.Context, i ingress, service string) (problem, fix string) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	host := s.exposed[service]
	fingerprint, _ := pki.FingerprintPEM([]byte(s.certificateFor(host).chain)) // without one, the handshake fails
	dialer := tls.Dialer{Config: pki.ClientConfig(fingerprint)}
	dialer.Config.ServerName = host
	conn, err := dialer.DialContext(ctx, "tcp", i.httpsAt(i.listenAddress))
	if err != nil {
		return "", ""
	}
	defer conn.Close()
	context.AfterFunc(ctx, func() { conn.Close() })
	request, err := http.NewRequestWithContext(ctx, http.MethodHead, "https://"+host+services[service].path, nil)
	if err == nil {
		err = request.Write(conn)
	}
	var response *http.Response
	if err == nil {
		response, err = http.ReadResponse(bufio.NewReader(conn), request)
	}
	fix = "check that " + i.node + " can reach the API port of a controller, and see mesh logs ingress"
	if err != nil {
		return "it did not respond in time", fix
	}
	defer response.Body.Close()
	switch {
	case response.Header.Get(headerService) != service:
		return "it reached no controller (" + response.Status + ")", fix
	case service == api.ServiceHooks && response.StatusCode != http.StatusMethodNotAllowed:
		return "the catalogue does not accept webhooks (" + response.Status + ")", "check mesh status catalogue, and upgrade it with mesh deploy catalogue"
	}
	return "", ""
}

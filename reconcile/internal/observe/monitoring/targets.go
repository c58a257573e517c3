package monitoring

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/network/listen"
	"github.com/mesh-control/mesh/internal/pki/issuer"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/schema"
)

// The labels with which a container offers its metrics.
const (
	labelPort = "prometheus.io/port" // inside the container
	labelPath = "prometheus.io/path"
)

const ingressServer = schema.IngressModule + "/server"

// targetGroup is an entry in the response format of Prometheus's HTTP service discovery.
type targetGroup struct {
	Targets []string          `json:"targets"`
	Labels  map[string]string `json:"labels"`
}

// readTargets lists the ingresses and containers whose last pushed definition serves metrics outside its node. It
// includes unreachable nodes, so that Prometheus reports their targets as down.
func (m *Monitoring) readTargets(ctx context.Context, q extension.Queryer) ([]targetGroup, error) {
	tokens, err := m.config.CurrentIssuer(ctx, q, issuer.MetricsSecretName)
	if err != nil {
		return nil, err
	}
	rows, err := q.Query(ctx, `
SELECT n.name, n.address, resource FROM mesh.nodes n
CROSS JOIN LATERAL (SELECT body FROM mesh.declarations d WHERE d.node = n.name ORDER BY epoch DESC, generation DESC LIMIT 1) AS latest
CROSS JOIN jsonb_path_query(latest.body, '$.resources[*] ? (@.id == $ingress || @.type == "container" && exists(@.labels."`+labelPort+`"))',
  jsonb_build_object('ingress', $1::text)) AS resource
ORDER BY n.name, resource->>'id'`, ingressServer)
	if err != nil {
		return nil, fmt.Errorf("list scrape targets: %w", err)
	}
	var groups []targetGroup
	var node, address string
	var definition []byte
	_, err = pgx.ForEachRow(rows, []any{&node, &address, &definition}, func() error {
		if r := decodeOrZero[schema.Resource](definition); r.ID == ingressServer {
			groups = append(groups, ingressTargets(node, address, tokens.MetricsToken(node), r)...)
		} else {
			groups = append(groups, containerTargets(node, address, r)...)
		}
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("list scrape targets: %w", err)
	}
	return groups, nil
}

// ingressTargets identifies an ingress by "instance", because its own metrics use the labels "module" and "node".
func ingressTargets(node, address, token string, r schema.Resource) []targetGroup {
	for _, arg := range r.Args {
		listenAddress, found := strings.CutPrefix(arg, "--metrics=")
		host, port, err := net.SplitHostPort(listenAddress)
		if !found || err != nil || host == "localhost" || parseIP(host).IsLoopback() {
			continue
		}
		if isWildcard(host) {
			host = address
		}
		labels := map[string]string{"job": "mesh-ingress", "instance": node}
		if slices.Contains(r.Args, "--metrics-auth=true") {
			labels["__param_"+listen.TokenParameter] = token
		}
		return []targetGroup{{Targets: []string{net.JoinHostPort(host, port)}, Labels: labels}}
	}
	return nil
}

// containerTargets always uses the node's address, so that a module cannot direct Prometheus to another machine.
func containerTargets(node, address string, r schema.Resource) []targetGroup {
	port := publishedMetricsPort(address, r)
	if port == 0 {
		return nil
	}
	module, resource, _ := strings.Cut(r.ID, "/")
	return []targetGroup{{Targets: []string{net.JoinHostPort(address, strconv.Itoa(port))}, Labels: map[string]string{
		"job": "mesh-application", "module": module, "node": node, "resource": resource, "__metrics_path__": cmp.Or(r.Labels[labelPath], "/metrics"),
	}}}
}

// publishedMetricsPort returns the port at which a container's metrics port is reached on the node's address, or 0.
func publishedMetricsPort(address string, r schema.Resource) int {
	port, err := strconv.ParseUint(r.Labels[labelPort], 10, 16)
	if err != nil {
		return 0
	}
	if slices.Contains(r.Networks, "host") {
		return int(port)
	}
	for _, p := range r.Ports {
		if published := p.Published(); p.Container == int(port) && published.Protocol == "tcp" && (isWildcard(p.Address) || p.Address == address) {
			return published.Host
		}
	}
	return 0
}

func isWildcard(host string) bool { return host == "" || parseIP(host).IsUnspecified() }

// parseIP returns the zero address for a host name.
func parseIP(host string) netip.Addr {
	ip, _ := netip.ParseAddr(host)
	return ip
}

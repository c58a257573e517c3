package routing

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/mesh-control/mesh/internal/network/ingress/control"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// ReadyTimeout is how long to wait for [Observer.Progress]. It allows for an ACME order that a controller restart interrupted.
const ReadyTimeout = 5 * time.Minute

// Readiness describes how far a module's routes have spread.
type Readiness struct {
	Waiting  string   // a progress message; empty when the routes are ready
	Warnings []string // problems that waiting will not solve
	URLs     []string
}

// Observer reads the routes of the whole mesh at most once, however many modules it is asked about. The caller must use a new one
// for each transaction, and after it has sent a declaration. The zero value is ready to use.
type Observer struct {
	state *meshState
}

// Progress reports whether every reachable ingress serves the module's pushed routes over HTTPS, and knows all nodes
// that they were pushed to. For a new host name, that includes the first attempt to order a certificate. It only reads.
func (o *Observer) Progress(ctx context.Context, q extension.Queryer, module string) (Readiness, error) {
	// A host can report the module as applied just before it reports its new ingress.
	var routed bool
	var starting string
	err := q.QueryRow(ctx, `
SELECT count(*) > 0, coalesce(min(node) FILTER (WHERE removed_in IS NULL AND outcome = ''
  AND received_at > mesh.mesh_now() - $2::interval AND node NOT IN (SELECT node FROM mesh.ingresses)), '')
FROM mesh.routes LEFT JOIN mesh.reports USING (node) WHERE module = $1`, module, api.SilentAfter).Scan(&routed, &starting)
	switch {
	case err != nil:
		return Readiness{}, fmt.Errorf("read the routes of module %s: %w", module, err)
	case !routed:
		return Readiness{}, nil
	case starting != "":
		return Readiness{Waiting: "waiting for the ingress on " + starting}, nil
	}
	if o.state == nil {
		if o.state, err = readState(ctx, q); err != nil {
			return Readiness{}, err
		}
	}
	if len(o.state.ingresses) == 0 {
		return Readiness{}, nil
	}
	return o.state.readiness(module), nil
}

func (s *meshState) readiness(module string) Readiness {
	var routes []control.MeshRoute
	for _, route := range s.routes {
		if route.Module == module {
			routes = append(routes, route)
		}
	}
	return s.readinessOf(routes)
}

func (s *meshState) readinessOf(routes []control.MeshRoute) Readiness {
	var r Readiness
	for _, route := range routes {
		r.URLs = append(r.URLs, s.routeURL(route))
		s.checkCertificate(&r, route.Host)
		s.checkSignIn(&r, route)
	}
	if nodes := s.ingressNodes(s.isAwaited); len(nodes) > 0 {
		r.Waiting = "waiting for the ingress on " + strings.Join(nodes, ", ")
	}
	for _, node := range s.ingressNodes(func(i ingress) bool { return !i.reachable && !s.isCurrent(i) }) {
		r.Warnings = append(r.Warnings, "the ingress on "+node+" is unreachable; it gets the current routes when it returns")
	}
	for _, node := range s.ingressNodes(func(i ingress) bool { return i.reachable && s.isStuck(i) }) {
		r.Warnings = append(r.Warnings, "the ingress on "+node+" has outdated routes; see mesh doctor")
	}
	r.Warnings = slices.Compact(r.Warnings)
	return r
}

// checkCertificate adds to r whether host still lacks the certificate that it should have.
func (s *meshState) checkCertificate(r *Readiness, host string) {
	switch source := s.certificateFor(host).source; {
	case source == "":
		r.Waiting = "waiting for a certificate for " + host
	case source != api.CertificateFromMesh || !s.needsOrder(host):
	case s.orders[s.account.orderName(host)].failure != "":
		r.Warnings = append(r.Warnings, s.describeFailedOrder(host)+"; see mesh doctor")
	case slices.Contains(s.starting, host) && !s.account.usesDNS(host):
		r.Warnings = append(r.Warnings, "the ACME order for "+host+" waits until the module's other nodes have an ingress")
	default:
		r.Waiting = "waiting for an ACME certificate for " + s.account.orderName(host)
	}
}

func (s *meshState) routeURL(route control.MeshRoute) string {
	i := slices.IndexFunc(s.ingresses, func(i ingress) bool { return slices.Contains(route.Nodes, i.node) })
	if i < 0 && len(s.ingresses) > 0 && (s.serviceOf(route) != "" || route.Stopped) {
		i = 0 // a controller's node needs no ingress, and a stopped module may have no node
	}
	if i >= 0 && s.ingresses[i].publicPort != 443 {
		return fmt.Sprintf("https://%s:%d%s", route.Host, s.ingresses[i].publicPort, route.Path)
	}
	return "https://" + route.Host + route.Path
}

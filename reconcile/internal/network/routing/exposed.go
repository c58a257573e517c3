package routing

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/hint"
	"github.com/mesh-control/mesh/internal/network/ingress/control"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/access/iam"
	"github.com/mesh-control/mesh/reconcile/internal/access/signin"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
)

// services describes the parts of the control plane that the ingress can serve.
var services = map[string]struct{ module, path string }{
	api.ServiceDashboard: {"controller", ""},
	api.ServiceAPI:       {"controller", "/api"},
	api.ServiceMetrics:   {"controller", "/metrics"},
	api.ServiceHooks:     {"catalogue", "/hooks"},
}

// serviceAt returns the service to which a URL's path belongs.
func serviceAt(path string) string {
	for name, service := range services {
		if service.path != "" && strings.HasPrefix(path+"/", service.path+"/") {
			return name
		}
	}
	return api.ServiceDashboard
}

// controller is a node to which the controller is assigned.
type controller struct {
	node, address string // the address includes the port
	cataloguePort string // on the node's loopback interface; empty without a catalogue
	publicAddress string // without the port
	remote        bool
}

// addressFrom returns the host:port at which an ingress reaches the controller.
func (c controller) addressFrom(from ingress) string {
	host, port, _ := net.SplitHostPort(c.address)
	node := compose.Node{Name: c.node, Address: host, PublicAddress: c.publicAddress, Remote: c.remote}
	return net.JoinHostPort(node.AddressFrom(from.addresses()), port)
}

func readControllers(ctx context.Context, q extension.Queryer) ([]controller, error) {
	rows, err := q.Query(ctx, `
SELECT a.node, n.address, n.public_address, n.remote, coalesce(a.settings->>'port', '7443'),
  coalesce((SELECT coalesce(settings->>'metrics-port', '7481') FROM mesh.assignments WHERE module = 'catalogue' AND node = a.node), '')
FROM mesh.assignments a JOIN mesh.nodes n ON n.name = a.node WHERE a.module = 'controller' ORDER BY a.node`)
	if err != nil {
		return nil, fmt.Errorf("list the controllers: %w", err)
	}
	return pgx.CollectRows(rows, func(row pgx.CollectableRow) (c controller, err error) {
		var port string
		err = row.Scan(&c.node, &c.address, &c.publicAddress, &c.remote, &port, &c.cataloguePort)
		c.address = net.JoinHostPort(c.address, port)
		return c, err
	})
}

// readExposed adds a route for each exposed service to the modules' routes.
func (s *meshState) readExposed(ctx context.Context, q extension.Queryer) (err error) {
	if s.exposed, err = inventory.ExposedServices(ctx, q); err != nil {
		return err
	}
	passing, err := inventory.MayPassToControllers(ctx, q)
	if err != nil {
		return err
	}
	if len(s.exposed) == 0 && !passing {
		return nil
	}
	s.controllers, err = readControllers(ctx, q)
	for service, host := range s.exposed {
		s.routes = append(s.routes, s.serviceRoute(service, host))
	}
	slices.SortStableFunc(s.routes, func(a, b control.MeshRoute) int {
		return cmp.Or(strings.Compare(a.Host, b.Host), strings.Compare(a.Path, b.Path))
	})
	return err
}

func (s *meshState) serviceRoute(service, host string) control.MeshRoute {
	route := control.MeshRoute{Host: host, Path: services[service].path, Module: services[service].module, Nodes: []string{}}
	for _, c := range s.controllers {
		if service != api.ServiceHooks || c.cataloguePort != "" {
			route.Nodes = append(route.Nodes, c.node)
		}
	}
	return route
}

// serviceOf returns the service that a route leads to, or "" for a module's route.
func (s *meshState) serviceOf(route control.MeshRoute) string {
	if service := serviceAt(route.Path); s.exposed[service] == route.Host {
		return service
	}
	return ""
}

// addControllers makes the controllers peers in a table, and leads the routes of the exposed services to them.
func (s *meshState) addControllers(table *control.Table) {
	table.Routes = slices.Clone(table.Routes)
	for i, route := range table.Routes {
		if s.serviceOf(route) != "" {
			table.Routes[i].Nodes = nil
			for _, node := range route.Nodes {
				table.Routes[i].Nodes = append(table.Routes[i].Nodes, control.ControllerPeer(node))
			}
		}
	}
}

func checkService(name string) error {
	if _, known := services[name]; !known {
		return &api.Error{Code: api.CodeInvalidInput, Message: fmt.Sprintf("unknown service %.70q", name), Remedy: "specify dashboard, hooks, api or metrics"}
	}
	return nil
}

// exposeService requires an administrator, because operators send their cookies and tokens to the host name.
func exposeService(ctx context.Context, c *extension.MethodContext, in api.RouteExposeIn) (api.Exposure, error) {
	if err := cmp.Or(iam.RequireAdministrator(ctx, c), checkService(in.Service)); err != nil {
		return api.Exposure{}, err
	}
	before, err := inventory.ExposedServices(ctx, c.Tx)
	if old := before[in.Service]; in.Service == api.ServiceDashboard && old != "" && old != in.Host {
		err = releaseDashboardHost(ctx, c.Tx, old)
	}
	if err != nil {
		return api.Exposure{}, err
	}
	if err := inventory.ExposeService(ctx, c.Context, c.Tx, in.Service, in.Host); err != nil {
		return api.Exposure{}, err
	}
	s, err := readState(ctx, c.Tx)
	if err != nil {
		return api.Exposure{}, err
	}
	if finding, found := s.checkExposed(in.Service); found {
		return api.Exposure{}, &api.Error{Code: api.CodeConflict, Message: finding.Message, Remedy: finding.Fix}
	}
	exposure := s.exposure(in.Service)
	exposure.Waiting = cmp.Or(exposure.Waiting, "checking the route") // which showExposure does
	if in.Service == api.ServiceDashboard {
		err = signin.UpdatePublicURL(ctx, c.Tx, func(string) string { return exposure.URL })
	}
	return exposure, cmp.Or(err, enqueueSync(ctx, c.Context, c.Tx))
}

func unexposeService(ctx context.Context, c *extension.MethodContext, in api.ServiceRef) (api.None, error) {
	if err := iam.RequireAdministrator(ctx, c); err != nil {
		return api.None{}, err
	}
	s, err := readExposedState(ctx, c.Tx, in.Service)
	if err != nil {
		return api.None{}, err
	}
	if err := inventory.UnexposeService(ctx, c.Context, c.Tx, in.Service); err != nil {
		return api.None{}, err
	}
	if in.Service == api.ServiceDashboard {
		err = releaseDashboardHost(ctx, c.Tx, s.exposed[in.Service])
	}
	return api.None{}, cmp.Or(err, enqueueSync(ctx, c.Context, c.Tx))
}

// releaseDashboardHost keeps a module that takes the dashboard's former name from receiving valid links and cookies.
func releaseDashboardHost(ctx context.Context, tx pgx.Tx, host string) error {
	err := signin.UpdatePublicURL(ctx, tx, func(old string) string {
		if hostOf(old) == host {
			return ""
		}
		return old
	})
	if err != nil {
		return err
	}
	return signin.EndAllSessions(ctx, tx)
}

func hostOf(address string) string {
	if u, err := url.Parse(address); err == nil {
		return u.Hostname()
	}
	return ""
}

// readExposedState fails unless the service is exposed.
func readExposedState(ctx context.Context, q extension.Queryer, service string) (*meshState, error) {
	if err := checkService(service); err != nil {
		return nil, err
	}
	s, err := readState(ctx, q)
	if err == nil && s.exposed[service] == "" {
		err = &api.Error{Code: api.CodeNotFound, Message: "the ingress does not serve " + service, Remedy: "mesh route ls"}
	}
	return s, err
}

// showExposure runs without a transaction, because it waits for requests through the ingresses.
func showExposure(ctx context.Context, c *extension.MethodContext, in api.ServiceRef) (api.Exposure, error) {
	s, err := readExposedState(ctx, c.Store, in.Service)
	if err != nil {
		return api.Exposure{}, err
	}
	exposure := s.exposure(in.Service)
	if exposure.Waiting == "" {
		for _, finding := range s.probeService(ctx, in.Service) {
			exposure.Warnings = append(exposure.Warnings, finding.Message+"; "+finding.Fix)
		}
	}
	return exposure, nil
}

// WebhookURL returns the URL at which the ingress accepts incoming webhooks, or "" if they are not exposed.
func WebhookURL(ctx context.Context, q extension.Queryer) (string, error) {
	s, err := readState(ctx, q)
	if err != nil || s.exposed[api.ServiceHooks] == "" {
		return "", err
	}
	return s.exposure(api.ServiceHooks).URL, nil
}

func (s *meshState) exposure(service string) api.Exposure {
	route := s.serviceRoute(service, s.exposed[service])
	readiness := s.readinessOf([]control.MeshRoute{route})
	return api.Exposure{Service: service, Host: route.Host, URL: readiness.URLs[0], Waiting: readiness.Waiting, Warnings: readiness.Warnings}
}

// checkExposed reports why no request can reach an exposed service.
func (s *meshState) checkExposed(service string) (finding api.Finding, found bool) {
	var cause, module string
	switch {
	case len(s.controllers) == 0:
		cause, module = "no node is assigned the controller", "controller"
	case len(s.serviceRoute(service, "").Nodes) == 0:
		cause, module = "no controller's node has a catalogue", "catalogue"
	case len(s.ingresses) == 0:
		cause, module = "no node runs the ingress", "ingress"
	default:
		return finding, false
	}
	node := "NODE"
	if len(s.controllers) > 0 {
		node = s.controllers[0].node
	}
	return api.Finding{
		Check: "ingress.exposed", Severity: extension.SeverityWarning, Fix: fmt.Sprintf("mesh assign %s --node %s && %s", module, node, hint.Apply(module)),
		Message: fmt.Sprintf("%s cannot be served at %s: %s", service, s.exposed[service], cause),
	}, true
}

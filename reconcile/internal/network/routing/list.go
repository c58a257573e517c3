package routing

import (
	"context"
	"slices"

	"github.com/mesh-control/mesh/internal/network/ingress/control"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/protection"
	"github.com/mesh-control/mesh/schema"
)

func listRoutes(ctx context.Context, c *extension.MethodContext, _ api.None) (api.RouteListOut, error) {
	out := api.RouteListOut{Ingresses: []api.Ingress{}, Limited: c.Scope.Limited}
	s, err := readState(ctx, c.Tx)
	if err != nil {
		return out, err
	}
	out.Routes = extension.KeepModules(c.Scope, s.describeRoutes(), func(r api.Route) string { return r.Module })
	for _, i := range s.ingresses {
		if c.Scope.Node(i.node) {
			out.Ingresses = append(out.Ingresses, api.Ingress{
				Node: i.node, Address: joinAddress(i.listenAddress, i.publicPort), PublicAddress: joinAddress(i.publicAddress, i.publicPort), Current: s.isCurrent(i),
			})
		}
	}
	if err := s.addProtections(ctx, c, &out); err != nil {
		return out, err
	}
	out.SharedHosts, err = inventory.SharedHosts(ctx, c.Tx)
	for i, shared := range out.SharedHosts {
		out.SharedHosts[i].Modules = slices.DeleteFunc(shared.Modules, func(module string) bool { return !c.Scope.Module(module) })
	}
	out.SharedHosts = slices.DeleteFunc(out.SharedHosts, func(shared api.SharedHost) bool { return len(shared.Modules) == 0 })
	return out, err
}

// addProtections adds the passwords and conditions that the caller may see, and the modules that lack some or still have removed ones.
func (s *meshState) addProtections(ctx context.Context, c *extension.MethodContext, out *api.RouteListOut) (err error) {
	isHidden := func(routes api.RouteSelector) bool {
		return c.Scope.Limited && (routes.Previews || !c.Scope.Module(routes.Target))
	}
	isProtected := func(r control.MeshRoute) bool { return r.PasswordID != "" }
	if len(s.passwords)+len(s.conditions) == 0 && !slices.ContainsFunc(s.routes, isProtected) {
		return nil
	}
	mesh, err := inventory.MeshOf(ctx, c.Tx, "")
	if err != nil {
		return err
	}
	out.Passwords = slices.DeleteFunc(mesh.Passwords, func(p api.RoutePassword) bool { return isHidden(p.RouteSelector) })
	for _, condition := range s.conditions {
		applies := slices.ContainsFunc(mesh.Protections.Entries, func(e protection.Entry) bool { return e.ID == condition.ID })
		if applies && !isHidden(condition.RouteSelector) {
			out.Conditions = append(out.Conditions, condition)
		}
	}
	pending, err := modulesAwaiting(ctx, c.Tx, mesh, func(schema.Route) bool { return true })
	out.Pending = slices.DeleteFunc(pending, func(module string) bool { return !c.Scope.Module(module) })
	return err
}

// Routes returns the deployed routes, sorted by host and path.
func Routes(ctx context.Context, q extension.Queryer) ([]api.Route, error) {
	s, err := readState(ctx, q)
	if err != nil {
		return nil, err
	}
	return s.describeRoutes(), nil
}

func (s *meshState) describeRoutes() []api.Route {
	routes := make([]api.Route, len(s.routes))
	for i, r := range s.routes {
		ids := protection.ParseIDs(r.PasswordID)
		routes[i] = api.Route{
			Host: r.Host, Path: schema.Route(r.Route).Prefix(), Module: r.Module, Port: r.Port, Redirect: r.Redirect, Nodes: r.Nodes,
			URL: s.routeURL(r), Certificate: s.certificateFor(r.Host).source, Service: s.serviceOf(r), Stopped: r.Stopped,
			Protected: ids[protection.Password] != "", Restricted: ids[protection.From] != "",
		}
		for _, c := range s.conditions {
			if c.ID == ids[protection.Auth] {
				routes[i].Auth = c.Auth.Module
			}
		}
	}
	return routes
}

func listCertificates(ctx context.Context, c *extension.MethodContext, _ api.None) (api.CertificateListOut, error) {
	s, err := readState(ctx, c.Tx)
	if err != nil {
		return api.CertificateListOut{}, err
	}
	out := api.CertificateListOut{Certificates: []api.Certificate{}, Orders: []api.CertificateOrder{}, ACME: s.account.settings, DNS: s.account.dns}
	for _, domain := range slices.Compact(slices.Sorted(slices.Values(s.account.dnsDomains()))) {
		if s.account.covers(domain) {
			out.Wildcards = append(out.Wildcards, "*."+domain)
		}
	}
	for _, cert := range s.listedCertificates() {
		described := cert.describe()
		if s.renews(cert) {
			described.Renews = cert.renewAt
		}
		out.Certificates = append(out.Certificates, described)
	}
	for _, name := range s.pendingOrders() {
		out.Orders = append(out.Orders, api.CertificateOrder{Host: name, Error: s.orders[name].failure, Retry: s.orders[name].retryAt})
	}
	return out, nil
}

// listedCertificates returns the issued certificates that are in use, and all supplied ones.
func (s *meshState) listedCertificates() []certificate {
	issued := slices.DeleteFunc(s.served(), func(c certificate) bool { return c.source == api.CertificateFromOperator })
	return append(issued, s.supplied...)
}

func (c certificate) describe() api.Certificate {
	return api.Certificate{Name: c.name, Source: c.source, Hosts: c.hosts, Expires: c.expires}
}

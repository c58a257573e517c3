package inventory

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/schema"
)

// addDomainsAndConfigs loads what operators have set for modules outside their assignments. mesh.HostNames has been read.
func addDomainsAndConfigs(ctx context.Context, q Queryer, mesh *compose.Mesh) error {
	var domains []api.Domain
	var reserved []string
	err := q.QueryRow(ctx, `
SELECT coalesce((SELECT domain FROM mesh.default_domain), ''), (SELECT jsonb_object_agg(owner, revision) FROM mesh.current_configs),
  (SELECT jsonb_object_agg(module, names) FROM (SELECT module, jsonb_agg(name ORDER BY name) AS names FROM mesh.module_grants GROUP BY 1) g),
  (SELECT jsonb_agg(to_jsonb(d) || jsonb_build_object('default', is_default) ORDER BY host) FROM mesh.domains d),
  ARRAY(SELECT host FROM mesh.exposed_services), `+pathRulesSQL+`, `+allCountsSQL).
		Scan(&mesh.Domain, &mesh.Configs, &mesh.Granted, &domains, &reserved, &mesh.PathRules, &mesh.Counts)
	if err != nil {
		return fmt.Errorf("read the modules' domains and configs: %w", err)
	}
	mesh.Domains = map[string][]api.Domain{}
	if mesh.HostNames == nil {
		mesh.HostNames = map[string]compose.HostName{}
	}
	for _, d := range domains {
		name := mesh.HostNames[d.Host]
		name.Owner = d.Module
		mesh.HostNames[d.Host], mesh.Domains[d.Module] = name, append(mesh.Domains[d.Module], d)
	}
	for _, host := range reserved {
		name := mesh.HostNames[host]
		name.Reserved = true
		mesh.HostNames[host] = name
	}
	return nil
}

func domainMethods() []extension.Method {
	type mc = extension.MethodContext
	// Permission on the module is enough for a free name, which its module.json could claim as well.
	onModule := extension.Options{Filtered: true, Resources: extension.On("module", func(in api.Domain) string { return in.Module })}
	return []extension.Method{
		extension.Handle(api.DomainList, extension.Options{Filtered: true}, func(ctx context.Context, c *mc, _ api.None) (api.Domains, error) {
			return listDomainsAfter(ctx, c, nil)
		}),
		extension.Handle(api.DomainDefault, extension.Options{}, func(ctx context.Context, c *mc, in api.DomainDefaultIn) (api.Domains, error) {
			return listDomainsAfter(ctx, c, SetDefaultDomain(ctx, c.Context, c.Tx, in.Domain))
		}),
		extension.Handle(api.DomainAdd, onModule, func(ctx context.Context, c *mc, in api.Domain) (api.Domains, error) {
			if err := checkCanServeDomain(ctx, c.Tx, in); err != nil {
				return api.Domains{}, err
			}
			if err := checkCanRedirect(ctx, c.Tx, in); err != nil {
				return api.Domains{}, err
			}
			err := AddDomain(ctx, c.Context, c.Tx, in)
			if c.Scope.Limited && api.HasCode(err, api.CodeConflict) { // it names the owner
				err = &api.Error{Code: api.CodeConflict, Message: "host name " + in.Host + " is already in use", Remedy: "use another host name"}
			}
			return listDomainsAfter(ctx, c, err)
		}),
		extension.Handle(api.DomainRemove, onModule, func(ctx context.Context, c *mc, in api.Domain) (api.Domains, error) {
			if err := checkCanRemoveDomain(ctx, c.Tx, in); err != nil {
				return api.Domains{}, err
			}
			return listDomainsAfter(ctx, c, RemoveDomain(ctx, c.Context, c.Tx, in))
		}),
	}
}

func listDomainsAfter(ctx context.Context, c *extension.MethodContext, changeErr error) (api.Domains, error) {
	if changeErr != nil {
		return api.Domains{}, changeErr
	}
	out, err := Domains(ctx, c.Tx)
	if err != nil {
		return api.Domains{}, err
	}
	out.Domains = extension.KeepModules(c.Scope, out.Domains, func(d api.Domain) string { return d.Module })
	return out, nil
}

// Domains lists the added host names and the stored default ones.
func Domains(ctx context.Context, q Queryer) (api.Domains, error) {
	mesh, err := Mesh(ctx, q)
	if err != nil {
		return api.Domains{}, err
	}
	out := api.Domains{Default: mesh.DefaultDomain(), Domains: []api.Domain{}, Ingresses: []string{}}
	for _, module := range slices.Sorted(maps.Keys(mesh.Domains)) {
		out.Domains = append(out.Domains, mesh.Domains[module]...)
	}
	for _, node := range mesh.Nodes {
		if slices.ContainsFunc(mesh.Assignments, func(a compose.Assignment) bool { return a.Node == node.Name && mesh.IsIngress(a.Module, a.Node) }) {
			out.Ingresses = append(out.Ingresses, cmp.Or(node.PublicAddress, node.Address))
		}
	}
	return out, nil
}

// SetDefaultDomain sets the domain under which default host names are chosen from now on.
func SetDefaultDomain(ctx context.Context, c *extension.Context, tx pgx.Tx, domain string) error {
	if err := schema.CheckHostName(domain); err != nil {
		return invalidInputError("%v", err)
	}
	if _, err := tx.Exec(ctx, `INSERT INTO mesh.default_domain (domain) VALUES ($1) ON CONFLICT (only_row) DO UPDATE SET domain = $1`, domain); err != nil {
		return fmt.Errorf("store the default domain: %w", err)
	}
	return InvalidateRouted(ctx, c, tx)
}

// checkCanServeDomain refuses an unknown module, and a built one whose routes would not use the name.
func checkCanServeDomain(ctx context.Context, q Queryer, in api.Domain) error {
	if err := RequireModule(ctx, q, in.Module); err != nil {
		return err
	}
	manifests, err := Manifests(ctx, q)
	if err != nil {
		return err
	}
	manifest, built := manifests[in.Module]
	serves := func(r schema.Resource) bool {
		return (in.Container == "" || in.Container == r.ID) && slices.ContainsFunc(r.Routes, func(route schema.Route) bool { return route.Port != 0 })
	}
	if !built || slices.ContainsFunc(manifest.Document.Resources, serves) {
		return nil
	}
	subject := in.Module
	if in.Container != "" {
		subject += fmt.Sprintf("/%.70s", in.Container)
	}
	return &api.Error{
		Code: api.CodeConflict, Message: subject + " has no route with a port",
		Remedy: `add "routes": [{"port": PORT}] to a container in module.json, and run mesh build ` + in.Module,
	}
}

// checkCanRedirect refuses a redirect that would have no effect, or that the module's other redirects lead back to.
func checkCanRedirect(ctx context.Context, q Queryer, in api.Domain) error {
	if in.Redirect == "" {
		return nil
	}
	mesh, err := Mesh(ctx, q)
	if err != nil {
		return err
	}
	targets := map[string]string{}
	for _, d := range mesh.Domains[in.Module] {
		targets[d.Host] = d.Redirect
	}
	for _, r := range mesh.Manifests[in.Module].Document.Resources {
		for _, route := range r.Routes {
			if route.Host == "" {
				continue
			}
			if route.Host == in.Host {
				return invalidInputError(`%s has a route in module.json; set "redirect" there`, in.Host)
			}
			if route.Prefix() == "/" {
				targets[route.Host] = route.Redirect
			}
		}
	}
	for next := in.Redirect; next != ""; {
		host := hostOfURL(next)
		if host == in.Host {
			return invalidInputError("the redirect leads back to %s; choose a name that serves pages", in.Host)
		}
		next = targets[host]
		delete(targets, host)
	}
	return nil
}

// checkCanRemoveDomain refuses an added name that a password or condition names. That of a default name moves to its successor.
func checkCanRemoveDomain(ctx context.Context, q Queryer, in api.Domain) error {
	mesh, err := MeshOf(ctx, q, "")
	if err != nil {
		return err
	}
	if !slices.ContainsFunc(mesh.Domains[in.Module], func(d api.Domain) bool { return d.Host == in.Host && !d.Default }) {
		return nil
	}
	return mesh.Protections.CheckHostRemoval(in.Module, in.Host)
}

// hostOfURL returns a URL's host name in its stored form, or "" if the URL is invalid.
func hostOfURL(text string) string {
	parsed, err := url.Parse(text)
	if err != nil {
		return ""
	}
	return strings.ToLower(schema.ASCIIHostName(parsed.Hostname()))
}

// AddDomain gives a module a host name that no other module has.
func AddDomain(ctx context.Context, c *extension.Context, tx pgx.Tx, in api.Domain) error {
	if err := (schema.Route{Host: in.Host, Redirect: in.Redirect}).Check(); err != nil {
		return invalidInputError("%v", err)
	}
	if _, err := tx.Exec(ctx, `SELECT pg_advisory_xact_lock(hashtext('host name'), hashtext($1))`, in.Host); err != nil {
		return fmt.Errorf("lock host name %s: %w", in.Host, err)
	}
	mesh, err := Mesh(ctx, tx)
	if err != nil {
		return err
	}
	if taken := mesh.CheckRouteClaim(compose.RouteClaim{Module: in.Module, Host: in.Host, Path: "/"}, nil); taken != nil {
		return routeError(*taken)
	}
	stored, err := tx.Exec(ctx, `
INSERT INTO mesh.domains AS d (host, module, container, is_default, redirect) VALUES ($1, $2, $3, false, $4)
ON CONFLICT (host) DO UPDATE SET container = $3, redirect = $4 WHERE d.module = $2 AND NOT d.is_default`, in.Host, in.Module, in.Container, in.Redirect)
	if err != nil {
		return fmt.Errorf("store host name %s: %w", in.Host, err)
	}
	if owner := mesh.HostNames[in.Host].Owner; stored.RowsAffected() == 0 {
		return &api.Error{Code: api.CodeConflict, Message: in.Host + " is already a name of " + owner, Remedy: "mesh domain ls"}
	}
	return InvalidateRouted(ctx, c, tx)
}

// RemoveDomain deletes one of a module's added or stored default names. A stopped module loses its route at once, because no
// push would remove it. That includes a name from its module.json. A removed module's protected name becomes free for any module.
func RemoveDomain(ctx context.Context, c *extension.Context, tx pgx.Tx, in api.Domain) error {
	deleted, err := tx.Exec(ctx, `
WITH released AS (DELETE FROM mesh.routes WHERE (host, module) = ($1, $2) AND stopped RETURNING host),
retained AS (DELETE FROM mesh.retained_routes WHERE (host, module) = ($1, $2) RETURNING host),
protected AS (DELETE FROM mesh.protected_routes WHERE (host, module) = ($1, $2) AND module_removed RETURNING host),
deleted AS (DELETE FROM mesh.domains WHERE (host, module) = ($1, $2) RETURNING host)
SELECT host FROM released UNION SELECT host FROM retained UNION SELECT host FROM protected UNION SELECT host FROM deleted`, in.Host, in.Module)
	if err != nil {
		return fmt.Errorf("delete host name %s: %w", in.Host, err)
	}
	if deleted.RowsAffected() == 0 {
		return &api.Error{
			Code: api.CodeNotFound, Message: fmt.Sprintf("%.253s is neither an added nor a default name of %.70s", in.Host, in.Module),
			Remedy: "mesh domain ls lists those; the others are in module.json",
		}
	}
	return InvalidateRouted(ctx, c, tx)
}

// UndoRemoveDomain returns a name to its module, unless another module has taken the name. A default name replaces its successor.
func UndoRemoveDomain(ctx context.Context, c *extension.Context, tx pgx.Tx, in api.Domain) error {
	err := RestoreDomain(ctx, c, tx, in)
	if _, taken := errors.AsType[*api.Error](err); taken {
		return nil
	}
	if err != nil {
		return err
	}
	if !in.Default {
		return nil
	}
	return store.Exec(ctx, tx, "restore the default host name "+in.Host,
		`DELETE FROM mesh.domains WHERE host <> $1 AND (module, container) = ($2, $3) AND is_default`, in.Host, in.Module, in.Container)
}

// ForgetDomains frees all of a module's added and default names, and those that it retains while it is stopped.
func ForgetDomains(ctx context.Context, c *extension.Context, tx pgx.Tx, module string) error {
	deleted, err := tx.Exec(ctx, `
WITH retained AS (DELETE FROM mesh.retained_routes WHERE module = $1 RETURNING host),
deleted AS (DELETE FROM mesh.domains WHERE module = $1 RETURNING host)
SELECT host FROM retained UNION SELECT host FROM deleted`, module)
	if err != nil {
		return fmt.Errorf("delete the host names of %s: %w", module, err)
	}
	if deleted.RowsAffected() == 0 {
		return nil
	}
	return InvalidateRouted(ctx, c, tx)
}

// storeDefaultHosts keeps the default names among a push's routes with their modules, so that a later change of the domain
// does not move them.
func storeDefaultHosts(ctx context.Context, tx pgx.Tx, mesh compose.Mesh, node string, routes []declaredRoute) (err error) {
	for _, route := range routes {
		for i, name := range mesh.DefaultHosts(route.Module, mesh.On(route.Module, node).Document) {
			if name.Host != route.Host || mesh.HostNames[name.Host].Owner != "" {
				continue
			}
			if i == 0 {
				name.Container = ""
			}
			_, storeErr := tx.Exec(ctx, `INSERT INTO mesh.domains (host, module, container, is_default) VALUES ($1, $2, $3, true) ON CONFLICT DO NOTHING`,
				name.Host, name.Module, name.Container)
			err = errors.Join(err, storeErr)
		}
	}
	return err
}

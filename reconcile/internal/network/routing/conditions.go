package routing

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/network/ingress/access"
	"github.com/mesh-control/mesh/internal/network/ingress/control"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/protection"
	"github.com/mesh-control/mesh/reconcile/internal/model/routeconditions"
	"github.com/mesh-control/mesh/schema"
)

func (s *meshState) readConditions(ctx context.Context, q extension.Queryer) (err error) {
	s.conditions, err = routeconditions.List(ctx, q)
	return err
}

// protectedModules returns the modules on which a caller needs the permission. A sign-in module gets the cookies and logins of
// another module's visitors, and gives that module their identities.
func protectedModules(in api.RouteProtectIn) []extension.Resource {
	modules := []extension.Resource{{Type: "module", ID: selectedModule(in.RouteSelector)}}
	if in.Conditions != nil && in.Conditions.Auth != nil {
		modules = append(modules, extension.Resource{Type: "module", ID: in.Conditions.Auth.Module})
	}
	return modules
}

func invalid(message, remedy string) error {
	return &api.Error{Code: api.CodeInvalidInput, Message: message, Remedy: remedy}
}

// putConditions validates and stores conditions. It returns their IDs, and the selector in its stored form.
func putConditions(ctx context.Context, c *extension.MethodContext, in api.RouteSelector, conditions api.RouteConditions) (api.RouteSelector, []string, error) {
	if conditions.From != nil || conditions.Auth == nil {
		if problem := access.CheckRanges(conditions.From); problem != nil {
			return in, nil, invalid(problem.Error(), "")
		}
	}
	in, known, err := routeconditions.ResolveSelector(ctx, c.Tx, in, inventory.SupportsEnvironments)
	switch {
	case err != nil:
	case !in.Previews:
		err = inventory.RequireModule(ctx, c.Tx, in.Target)
	case !known:
		err = routeconditions.ErrUnknownRepository
	}
	if err != nil {
		return in, nil, err
	}
	if err := inventory.LockAssignments(ctx, c.Tx); err != nil { // against the sign-in module's removal, and another put
		return in, nil, err
	}
	if conditions.Auth != nil {
		if err := checkAuth(ctx, c.Tx, in, *conditions.Auth); err != nil {
			return in, nil, err
		}
	}
	ids, err := routeconditions.Put(ctx, c.Tx, in, conditions)
	if err != nil {
		return in, nil, err
	}
	return in, ids, inventory.InvalidateRouted(ctx, c.Context, c.Tx)
}

func checkAuth(ctx context.Context, tx pgx.Tx, routes api.RouteSelector, auth api.RouteAuth) error {
	if problem := access.ForwardAuth(auth).Check(); problem != nil {
		return invalid("auth "+problem.Error(), "")
	}
	if auth.Host != "" {
		if err := schema.CheckHostName(auth.Host); err != nil {
			return invalid("auth host: "+err.Error(), "")
		}
	}
	if auth.Module == selectedModule(routes) {
		return invalid("auth module: name another module, which checks the visitors of "+routes.Target, "")
	}
	err := inventory.RequireModule(ctx, tx, auth.Module)
	if refusal, isRefusal := errors.AsType[*api.Error](err); isRefusal {
		return &api.Error{Code: refusal.Code, Message: "auth module: " + refusal.Message, Remedy: refusal.Remedy}
	}
	if err != nil {
		return err
	}
	mesh, err := inventory.MeshOf(ctx, tx, "")
	if err != nil {
		return err
	}
	if mesh.Environments[auth.Module].Preview {
		return invalid("auth module: "+auth.Module+" belongs to a preview, so a branch would decide who gets in", "name a module outside the previews")
	}
	resources, err := declaredResources(ctx, tx, mesh, auth.Module)
	if err != nil {
		return err
	}
	return checkDeclaredSignIn(auth, resources)
}

// declaredResources returns those of a module's newest build, or else of its module.json. An unbuilt Compose module has none.
func declaredResources(ctx context.Context, q extension.Queryer, mesh compose.Mesh, module string) ([]schema.Resource, error) {
	if manifest, isBuilt := mesh.Manifests[module]; isBuilt {
		return manifest.Document.Resources, nil
	}
	source, err := inventory.ReadSource(ctx, q, module)
	return source.Resources, err
}

// checkDeclaredSignIn accepts what it cannot judge before the module is composed. Composition checks it again.
func checkDeclaredSignIn(auth api.RouteAuth, declared []schema.Resource) error {
	if len(declared) == 0 {
		return nil
	}
	resources := make([]schema.Resource, len(declared))
	for i, r := range declared {
		resources[i] = schema.Resource{ID: r.ID, Routes: slices.Clone(r.Routes)}
		for j, route := range r.Routes {
			isHostUnknown := route.Host == "" || strings.Contains(route.Host, "${")
			switch {
			case strings.Contains(route.Path, "${"), isHostUnknown && auth.Host != "":
				return nil
			case route.Host == "": // each container has its own default name
				resources[i].Routes[j].Host = r.ID
			}
		}
	}
	switch err := protection.CheckSignInRoute(auth, resources); {
	case errors.Is(err, protection.ErrAmbiguousSignInRoute):
		return invalid("auth module: "+err.Error(), `choose one by its host name, with --auth-host or the field "host"`)
	case err != nil:
		return invalid("auth module: "+err.Error(), "add a route to its module.json and build it, or give a path that it routes, as in "+auth.Module+"/PATH")
	}
	return nil
}

func removeConditions(ctx context.Context, c *extension.MethodContext, in api.RouteConditionsRef) (out api.RoutePasswordOut, err error) {
	if !in.From && !in.Auth {
		return out, invalid(`set "from" or "auth" to choose the condition to remove`, "")
	}
	if out.RouteSelector, _, err = routeconditions.ResolveSelector(ctx, c.Tx, in.RouteSelector, inventory.SupportsEnvironments); err != nil {
		return out, err
	}
	var ids []string
	for _, kind := range []struct {
		isChosen    bool
		kind        protection.Kind
		name, title string
	}{{in.From, protection.From, routeconditions.From, "list of allowed addresses"}, {in.Auth, protection.Auth, routeconditions.Auth, "sign-in"}} {
		if !kind.isChosen {
			continue
		}
		id, err := routeconditions.Remove(ctx, c.Tx, out.RouteSelector, kind.name)
		if err != nil {
			return out, err
		}
		removed := []string{id}
		if id == "" {
			notSet := &api.Error{
				Code: api.CodeNotFound, Message: "no " + kind.title + " was set for exactly that target, host and path", Remedy: "mesh route ls",
			}
			if removed, err = openCopies(ctx, c, out.RouteSelector, kind.kind, notSet); err != nil {
				return out, err
			}
		}
		ids = append(ids, removed...)
	}
	if out.Pending, err = modulesLosing(ctx, c.Tx, ids); err != nil {
		return out, err
	}
	return out, inventory.InvalidateRouted(ctx, c.Context, c.Tx)
}

// warnAboutProtection returns what would keep the routes of a new password or condition closed.
func warnAboutProtection(ctx context.Context, q extension.Queryer, in api.RouteProtectIn) (warnings []string, _ error) {
	s, err := readState(ctx, q)
	if err != nil {
		return nil, err
	}
	if in.Conditions == nil || in.Conditions.Auth == nil {
		return warnings, nil
	}
	if problem := s.signInProblem(*in.Conditions.Auth); problem != "" {
		warnings = append(warnings, problem+", so the protected routes answer 503 once this is deployed")
	}
	return warnings, nil
}

// signInProblem returns why the ingress cannot ask a sign-in module, or "".
func (s *meshState) signInProblem(auth api.RouteAuth) string {
	path, _ := access.ForwardAuth(auth).Target()
	var found *control.MeshRoute
	for i, r := range s.routes { // sorted, so a host name's longest match is its last
		if found != nil && found.Host != r.Host {
			break
		}
		hasPath := strings.HasPrefix(path+"/", strings.TrimSuffix(r.Path, "/")+"/")
		if r.Module == auth.Module && r.Port != 0 && hasPath && (auth.Host == "" || auth.Host == r.Host) {
			found = &s.routes[i]
		}
	}
	if found == nil {
		return fmt.Sprintf("the sign-in module %s has no deployed route for %s%s", auth.Module, auth.Host, path)
	}
	switch ids := protection.ParseIDs(found.PasswordID); {
	case found.Stopped:
		return "the sign-in module " + auth.Module + " is stopped"
	case ids[protection.Password] != "" || ids[protection.Auth] != "":
		return "the sign-in module " + auth.Module + " requires a password or a sign-in itself"
	}
	return ""
}

// checkSignIn warns if a route refuses every visitor because of its sign-in module's configuration.
func (s *meshState) checkSignIn(r *Readiness, route control.MeshRoute) {
	id := protection.ParseIDs(route.PasswordID)[protection.Auth]
	for _, c := range s.conditions {
		if c.ID != id {
			continue
		}
		if problem := s.signInProblem(*c.Auth); problem != "" {
			r.Warnings = append(r.Warnings, problem+", so "+route.Host+route.Path+" answers 503")
		}
	}
}

// unavailableSignIns reports the routes that answer 503 because of their sign-in module's configuration.
func (s *meshState) unavailableSignIns() (findings []api.Finding) {
	for _, c := range s.conditions {
		isDeployed := slices.ContainsFunc(s.routes, func(r control.MeshRoute) bool { return protection.ParseIDs(r.PasswordID)[protection.Auth] == c.ID })
		if !isDeployed {
			continue
		}
		if problem := s.signInProblem(*c.Auth); problem != "" {
			findings = append(findings, api.Finding{
				Check: "ingress.sign-in", Severity: extension.SeverityError,
				Message: problem + ", so the ingress refuses all visitors of " + protection.Describe(c.RouteSelector),
				Fix:     "see mesh status " + c.Auth.Module + " and mesh route ls, or choose another module with mesh route protect --auth",
			})
		}
	}
	return findings
}

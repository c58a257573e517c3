package compose

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/copies"
	"github.com/mesh-control/mesh/schema"
)

// Reason codes for a module that is held back because of a route.
const (
	HostNameTaken = "HostNameTaken" // another module has the route's host name
	RouteInvalid  = "RouteInvalid"  // the route is invalid once its settings are expanded
)

// RouteClaim records that a module routes a path of a host name.
type RouteClaim struct{ Module, Host, Path string }

// HostName describes who uses a host name, and who may.
type HostName struct {
	Claims     []RouteClaim // the routes that have been pushed
	SharedWith []string     // the modules between which an operator has shared it
	Owner      string       // the module whose added or default name it is
	Reserved   bool         // it leads to the control plane, whose cookies and tokens no module may receive
}

// CheckRouteClaim returns why a module may not have a route, or nil if it may. pending lists routes that are about to
// be pushed. A module always keeps the routes that it has.
func (m Mesh) CheckRouteClaim(claim RouteClaim, pending []RouteClaim) *api.Blocked {
	name := m.HostNames[claim.Host]
	if slices.Contains(name.Claims, claim) {
		return nil
	}
	if name.Reserved {
		return &api.Blocked{
			Module: claim.Module, Reason: HostNameTaken, Message: "host name " + claim.Host + " belongs to the control plane",
			Remedy: "use another host name, or free this one with mesh route unexpose",
		}
	}
	taken := func(owners ...string) *api.Blocked {
		return &api.Blocked{
			Module: claim.Module, Reason: HostNameTaken,
			Message: fmt.Sprintf("host name %s belongs to %s", claim.Host, strings.Join(owners, ", ")),
			Remedy: fmt.Sprintf("use another host name, or route different paths and run: mesh route share %s %s %s",
				claim.Host, strings.Join(owners, " "), claim.Module),
		}
	}
	shared := slices.Contains(name.SharedWith, claim.Module)
	if len(name.SharedWith) > 0 && !shared {
		return taken(name.SharedWith...)
	}
	if name.Owner != "" && name.Owner != claim.Module && !shared {
		return taken(name.Owner)
	}
	for _, other := range slices.Concat(name.Claims, pending) {
		switch {
		case other.Host != claim.Host || other.Module == claim.Module:
		case !shared && (m.Scope(claim.Module) == "" || m.Scope(claim.Module) != m.Scope(other.Module)):
			blocked := taken(other.Module)
			blocked.Remedy = fmt.Sprintf("if %s replaces %s, free the name: mesh stop %[2]s && mesh domain rm %[2]s %[3]s; otherwise %[4]s",
				claim.Module, other.Module, claim.Host, blocked.Remedy)
			if slices.Contains(m.Stopped, other.Module) {
				blocked.Remedy = fmt.Sprintf("%s is stopped; if it no longer declares the name, run: mesh domain rm %[1]s %s", other.Module, claim.Host)
			}
			return blocked
		case other.Path == claim.Path:
			return &api.Blocked{
				Module: claim.Module, Reason: HostNameTaken,
				Message: fmt.Sprintf("%s%s is already routed to %s", claim.Host, claim.Path, other.Module),
				Remedy:  `give one of the two routes another "path"`,
			}
		}
	}
	return nil
}

// CheckRoutes returns the reasons for which an assignment's routes would hold its module back. It skips routes whose
// references cannot be expanded yet.
func CheckRoutes(mesh Mesh, a Assignment) []api.Blocked {
	c := newComposer(Input{Mesh: mesh.Indexed(), Node: a.Node})
	return c.checkRoutes(a.Module, c.expandRoutes(a))
}

// CheckRoutesTogether is like [CheckRoutes] for all assignments of the modules, and also compares them with the routes
// that are assigned but not pushed yet. It stops at the first assignment that would be held back.
func CheckRoutesTogether(mesh Mesh, modules []string) []api.Blocked {
	mesh = mesh.Indexed()
	var others, checked []Assignment
	for _, a := range mesh.Assignments {
		switch manifest, _ := mesh.Manifest(a); {
		case !schema.HasRoutes(manifest.Document.Resources):
		case slices.Contains(modules, a.Module):
			checked = append(checked, a)
		default:
			others = append(others, a)
		}
	}
	var pending []RouteClaim
	for i, a := range slices.Concat(others, checked) {
		c := newComposer(Input{Mesh: mesh, Node: a.Node})
		c.routes = pending
		resources := c.expandRoutes(a)
		if blocked := c.checkRoutes(a.Module, resources); len(blocked) > 0 {
			if i < len(others) {
				continue // a module that is held back claims nothing
			}
			return blocked
		}
		for _, claim := range routeClaims(a.Module, resources) {
			if !slices.Contains(pending, claim) {
				pending = append(pending, claim)
			}
		}
	}
	return nil
}

// expandRoutes returns an assignment's resources with only their IDs and expanded routes.
func (c *composer) expandRoutes(a Assignment) []schema.Resource {
	return c.expandFields(a, func(r schema.Resource) schema.Resource { return schema.Resource{ID: r.ID, Routes: r.Routes} })
}

// expandFields expands the fields that pick copies from each of an assignment's resources. It skips resources whose
// references cannot be expanded yet.
func (c *composer) expandFields(a Assignment, pick func(schema.Resource) schema.Resource) []schema.Resource {
	manifest, _ := c.input.Mesh.Manifest(a)
	settings, _ := resolveSettings(manifest.Document.Settings, a.Settings)
	expander := referenceExpander{composer: c, module: a.Module, document: manifest.Document, settings: settings, given: a.Settings}
	var resources []schema.Resource
	for _, declared := range manifest.Document.Resources {
		if expanded, blocked := expander.expandResource(pick(declared)); blocked == nil {
			resources = append(resources, expanded)
		}
	}
	return resources
}

// checkRoutes validates a module's expanded routes, and checks that their host names are available to it.
func (c *composer) checkRoutes(module string, resources []schema.Resource) []api.Blocked {
	var blocked []api.Blocked
	seen := map[RouteClaim]bool{}
	for _, resource := range resources {
		for _, route := range resource.Routes {
			claim := RouteClaim{module, route.Host, route.Prefix()}
			if err := checkExpandedRoute(route, seen[claim]); err != nil {
				blocked = append(blocked, api.Blocked{
					Module: module, Reason: RouteInvalid, Message: fmt.Sprintf("route of %s: %v", resource.ID, err),
					Remedy: "correct the route in module.json, or the setting that it uses",
				})
			} else if taken := c.input.Mesh.CheckRouteClaim(claim, c.routes); taken != nil {
				blocked = append(blocked, *taken)
			}
			seen[claim] = true
		}
	}
	return slices.Compact(blocked)
}

func checkExpandedRoute(route schema.Route, duplicate bool) error {
	switch {
	case duplicate:
		return fmt.Errorf("%s%s is routed twice", route.Host, route.Prefix())
	case strings.HasSuffix(route.Host, ".mesh.invalid"):
		return fmt.Errorf("%s is reserved for connections between ingresses", route.Host)
	case route.Port == 0 && route.Redirect == "":
		return fmt.Errorf("the redirect of %s is empty", route.Host)
	}
	return route.Check()
}

func routeClaims(module string, resources []schema.Resource) []RouteClaim {
	var claims []RouteClaim
	for _, resource := range resources {
		for _, route := range resource.Routes {
			claims = append(claims, RouteClaim{module, route.Host, route.Prefix()})
		}
	}
	return claims
}

// connectToIngress orders a routed container after the ingress, and lets the ingress hand over to its successor. The
// ingress's module.json cannot ask for that itself, because catalogues that predate the field must be able to read it.
func (c *composer) connectToIngress(resource schema.Resource) schema.Resource {
	if len(resource.Routes) > 0 {
		resource.After = slices.Sorted(slices.Values(append([]string{schema.IngressService}, resource.After...)))
	}
	if resource.ID == schema.IngressService && c.input.Mesh.IsIngress(schema.IngressModule, c.node.Name) {
		resource.Handover = true
	}
	return resource
}

// IsIngress reports whether a module is Mesh's ingress, as opposed to another module that happens to have its name.
func (m Mesh) IsIngress(module, node string) bool {
	_, provides := m.findProvision(module, node, schema.IngressProvision)
	return provides
}

// StopFirstWarnings warns about routed containers that must stop before their replacements can start. before is nil
// for a node's first push.
func StopFirstWarnings(before, after *schema.Declaration) []api.PlanWarning {
	if before == nil || !schema.HasRoutes(after.Resources) {
		return nil
	}
	replaced := map[string]bool{}
	for _, change := range Diff(before, after) {
		replaced[change.Resource] = change.Interrupts
	}
	hasCopies := map[string]bool{} // the others serve meanwhile
	for _, resource := range before.Resources {
		if first := copies.First(resource); first != resource.ID && len(resource.Routes) > 0 {
			hasCopies[first] = true
		}
	}
	var warnings []api.PlanWarning
	for _, resource := range after.Resources {
		if len(resource.Routes) == 0 || !replaced[resource.ID] || hasCopies[copies.First(resource)] {
			continue
		}
		old := slices.IndexFunc(before.Resources, func(r schema.Resource) bool { return r.ID == resource.ID })
		if old < 0 {
			continue
		}
		if reason := cmp.Or(stopFirstReason(resource), stopFirstReason(before.Resources[old])); reason != "" {
			effect := "stops before its replacement starts, because it " + reason
			if resource.Env[schema.EnvVMConfigPrefix] != "" { // the user has not declared its mount or device
				effect = "reboots"
			}
			warnings = append(warnings, api.PlanWarning{
				Module:  schema.ModuleOf(resource.ID),
				Message: fmt.Sprintf("%s %s; meanwhile the ingress holds requests or sends them to another replica", resource.ID, effect),
			})
		}
	}
	return warnings
}

// startsFirst reports whether the host moves traffic to a resource's new version before it stops the old one.
func startsFirst(old, updated schema.Resource) bool {
	canOverlap := func(r schema.Resource) bool { return r.Handover || (len(r.Routes) > 0 && stopFirstReason(r) == "") }
	return old.Type == updated.Type && canOverlap(old) && canOverlap(updated)
}

func stopFirstReason(r schema.Resource) string {
	switch {
	case len(r.Ports) > 0:
		return "publishes a host port"
	case len(r.Devices) > 0:
		return "uses a device"
	case slices.Contains(r.Networks, "host"):
		return "uses the node's network"
	case slices.ContainsFunc(r.Mounts, func(m schema.Mount) bool { return !m.ReadOnly }):
		return "has a writable mount"
	case len(schema.PathRulesOf(r.Labels).Keep) > 0:
		return "keeps files in a volume"
	case len(schema.PathRulesOf(r.Labels).Shared) > 0:
		return "shares another container's kept files"
	}
	return ""
}

package protection

import (
	"fmt"
	"slices"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/copies"
	"github.com/mesh-control/mesh/schema"
)

// pageChange is a host name and path whose protection differs between two declarations.
type pageChange struct {
	name          string
	module        string // the one that serves it afterwards
	before, after IDs
}

// Loosenings describes the protected pages that would be served without a password or condition, or with another.
func Loosenings(before, after []schema.Resource) (warnings []api.PlanWarning) {
	for _, c := range compare(before, after) {
		for kind, id := range c.after {
			var message string
			switch {
			case c.before[kind] == "" || c.before[kind] == id:
				continue
			case id == "":
				message = fmt.Sprintf("%s loses its %s, so more visitors can reach it", c.name, kindNames[kind])
			default:
				message = fmt.Sprintf("%s gets another %s, which may admit other visitors", c.name, kindNames[kind])
			}
			warnings = append(warnings, api.PlanWarning{Module: c.module, Message: message})
		}
	}
	return warnings
}

// closings describes the served pages that would require a kind of protection that they lack.
func closings(before, after []schema.Resource) (warnings []api.PlanWarning) {
	for _, c := range compare(before, after) {
		for kind, id := range c.after {
			if id != "" && c.before[kind] == "" {
				message := fmt.Sprintf("%s gets a %s, so fewer visitors can reach it", c.name, kindNames[kind])
				warnings = append(warnings, api.PlanWarning{Module: c.module, Message: message})
			}
		}
	}
	return warnings
}

// compare returns the changes of the pages that are served both before and after.
func compare(before, after []schema.Resource) (changes []pageChange) {
	isProtected := func(r schema.Route) bool { return r.PasswordID != "" }
	if !anyRoute(before, isProtected) && !anyRoute(after, isProtected) {
		return nil
	}
	old, next := routesOf(before), routesOf(after)
	seen := map[string]bool{}
	for _, page := range slices.Concat(old, next) {
		name := page.Host + page.Prefix()
		if seen[name] {
			continue
		}
		seen[name] = true
		from, to := findServing(old, page.Host, page.Prefix()), findServing(next, page.Host, page.Prefix())
		if from.Port == 0 || to.Port == 0 || from.PasswordID == to.PasswordID {
			continue
		}
		sharesHost := func(r ServedRoute) bool { return r.Host == to.Host && r.Module == to.Module }
		if from.Module != to.Module && slices.ContainsFunc(old, sharesHost) && from.Prefix() != to.Prefix() {
			continue // a neighbour's route takes the requests, but has other pages
		}
		changes = append(changes, pageChange{name, to.Module, ParseIDs(from.PasswordID), ParseIDs(to.PasswordID)})
	}
	return changes
}

func routesOf(resources []schema.Resource) (routes []ServedRoute) {
	for _, r := range resources {
		if copies.First(r) != r.ID {
			continue
		}
		for _, route := range r.Routes {
			routes = append(routes, ServedRoute{Route: Route{Route: route}, Module: schema.ModuleOf(r.ID)})
		}
	}
	return routes
}

// findServing returns the route that gets the requests for a path, or the zero route.
func findServing(routes []ServedRoute, host, path string) (found ServedRoute) {
	for _, r := range routes {
		if r.Host == host && covers(r.Prefix(), path) && (found.Host == "" || len(r.Prefix()) > len(found.Prefix())) {
			found = r
		}
	}
	return found
}

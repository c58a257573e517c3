package compose

import (
	"fmt"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

// PasswordID returns the ID of the password that a module's expanded route requires, or "". If the route is a copy for an
// added name, copiedHost is the host name of the original.
func (m Mesh) PasswordID(module string, route schema.Route, copiedHost string) string {
	if route.Port == 0 { // a redirect shows nothing of the application
		return ""
	}
	for _, p := range m.Passwords {
		coversModule := p.Target == module
		if p.Previews { // a branch chooses its modules' names, but not its repository
			coversModule = m.Environments[module].Preview && m.Environments[module].URL == p.Target
		}
		coversHost := p.Host == "" || p.Host == route.Host || p.Host == copiedHost
		if coversModule && coversHost && strings.HasPrefix(route.Prefix()+"/", p.Path+"/") {
			return p.ID
		}
	}
	return ""
}

func hasPassword(r schema.Resource) bool {
	return slices.ContainsFunc(r.Routes, func(route schema.Route) bool { return route.PasswordID != "" })
}

// checkPasswords holds a module back if it lacks a route that a password names. Otherwise renaming the route would open it.
func (c *composer) checkPasswords(module string, resources []schema.Resource) (blocked []api.Blocked) {
	for _, p := range c.input.Mesh.Passwords {
		if p.Previews || p.Target != module || p.Host+p.Path == "" {
			continue
		}
		isNamed := func(r schema.Route) bool {
			return r.Port != 0 && (p.Host == "" || p.Host == r.Host) && (p.Path == "" || p.Path == r.Prefix())
		}
		if slices.ContainsFunc(resources, func(r schema.Resource) bool { return slices.ContainsFunc(r.Routes, isNamed) }) {
			continue
		}
		remedy := "add that route to module.json, or run: mesh route unprotect " + module
		if p.Host != "" {
			remedy += " --host " + p.Host
		}
		if p.Path != "" {
			remedy += " --path " + p.Path
		}
		blocked = append(blocked, api.Blocked{
			Module: module, Reason: RouteInvalid, Remedy: remedy,
			Message: fmt.Sprintf("%s%s has a password, but is not the host or path of a route with a port", p.Host, p.Path),
		})
	}
	return blocked
}

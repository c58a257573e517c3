package compose

import (
	"slices"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/network/protection"
	"github.com/mesh-control/mesh/schema"
)

// PasswordID returns the ID of the password that a module's expanded route requires, or "". If the route is a copy for an
// added name, copiedHost is the host name of the original.
func (m Mesh) PasswordID(module string, route schema.Route, copiedHost string) string {
	for _, p := range m.Passwords {
		if protection.Selects(p.RouteSelector, protection.SubjectOf(module, m.Environments), route, copiedHost) {
			return p.ID
		}
	}
	return ""
}

// protections returns m.Protections, or else those of m.Passwords.
func (m Mesh) protections() protection.Set {
	set := m.Protections
	if set.Entries == nil {
		for _, p := range m.Passwords {
			set.Entries = append(set.Entries, protection.Entry{RouteSelector: p.RouteSelector, ID: p.ID})
		}
	}
	return set
}

// protectionIDs returns the value of [schema.Route.PasswordID]. Its arguments are those of [Mesh.PasswordID].
func (m Mesh) protectionIDs(module string, route schema.Route, copiedHost string) string {
	return m.protections().IDs(protection.SubjectOf(module, m.Environments), route, copiedHost).String()
}

func hasPassword(r schema.Resource) bool {
	return slices.ContainsFunc(r.Routes, func(route schema.Route) bool { return route.PasswordID != "" })
}

func hasResponseTimeout(r schema.Resource) bool {
	return slices.ContainsFunc(r.Routes, func(route schema.Route) bool { return route.ResponseTimeout != 0 })
}

// checkProtections holds a module back if it lacks a route that a password or condition names.
func (c *composer) checkProtections(module string, resources []schema.Resource) []api.Blocked {
	blocked := c.input.Mesh.protections().Check(module, resources)
	for i := range blocked {
		blocked[i].Reason = RouteInvalid
	}
	return blocked
}

package protection

import "slices"

// Claim is a path of a host name that a module has pushed, and that a node may still serve.
type Claim struct{ Module, Host, Path string }

// Module is a version of a module, with what decides the protection of its routes.
type Module struct {
	Subject
	// Routes holds the routes of all its containers, including the copies for added names.
	Routes []Route
	// Claims holds the claims of all modules, at least on the host names of Routes and on their counterparts in production.
	// With [Set.KeepsDeployed], it has all of this module's too.
	Claims []Claim
	// Replaces names the modules that this one is a new name of.
	Replaces []string
}

// hasHost reports whether a selector's host name, which may be empty, covers the route.
func (r Route) hasHost(host string) bool {
	return host == "" || host == r.Host || host == r.CopyOf
}

// routesHost reports whether the version serves pages under a host name.
func (m Module) routesHost(host string) bool {
	return slices.ContainsFunc(m.Routes, func(r Route) bool { return r.Port != 0 && r.hasHost(host) })
}

// serves reports whether r is the module's route that gets the requests for a path.
func (m Module) serves(r Route, path string) bool {
	isCloser := func(other Route) bool {
		return other.Host == r.Host && covers(other.Prefix(), path) && len(other.Prefix()) > len(r.Prefix())
	}
	return covers(r.Prefix(), path) && !slices.ContainsFunc(m.Routes, isCloser)
}

// canSeparate reports whether a path below a route can get a route of its own, without changing where its requests lead.
func (m Module) canSeparate(r Route, path string) bool {
	if r.StripPath && r.Prefix() != "/" {
		return false
	}
	isCloser := func(c Claim) bool {
		return c.Module != m.Module && c.Host == r.Host && covers(c.Path, path) && len(c.Path) > len(r.Prefix())
	}
	return slices.Contains(m.Claims, Claim{m.Module, r.Host, path}) || !slices.ContainsFunc(m.Claims, isCloser)
}

// isNew reports whether no node has the route yet.
func (m Module) isNew(r Route) bool {
	return !slices.Contains(m.Claims, Claim{m.Module, r.Host, r.Prefix()})
}

// claimsHost reports whether a module, which need not be this one, has pushed a route for a host name.
func (m Module) claimsHost(module, host string) bool {
	return slices.ContainsFunc(m.Claims, func(c Claim) bool { return c.Module == module && c.Host == host })
}

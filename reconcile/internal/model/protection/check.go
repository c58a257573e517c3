package protection

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

// The errors of [CheckSignInRoute].
var (
	ErrNoSignInRoute        = errors.New("has no route with a port")
	ErrAmbiguousSignInRoute = errors.New("has routes to several containers or ports")
)

// The errors of [Module.CheckSelector].
var (
	ErrNoRoute      = errors.New("no route with a port serves it")
	ErrNotSeparable = errors.New("its route strips the path, or another module routes it")
)

// Check returns why a version of a module must be held back, without the reason code. resources are the composed ones. A release that
// keeps the deployed entries, such as a rollback, is not held back for them: [Set.Protect] closes the routes that are in doubt.
func (s Set) Check(m Module, resources []schema.Resource) []api.Blocked {
	if s.KeepsDeployed {
		return nil
	}
	applied := s.apply(m)
	return slices.Concat(s.checkSelectors(m, applied), checkPassed(m, applied), s.checkSignInUsers(m.Module, resources))
}

// checkSelectors reports the module's entries that do not protect what they name.
func (s Set) checkSelectors(m Module, applied []protectedRoute) (blocked []api.Blocked) {
	for _, e := range s.Entries {
		if e.Removed || e.Previews || e.Target != m.Module {
			continue
		}
		err := m.CheckSelector(e.RouteSelector)
		isApplied := func(r protectedRoute) bool { return r.rules[e.Kind()].ID == e.ID }
		if err == nil || (errors.Is(err, ErrNoRoute) && slices.ContainsFunc(applied, isApplied)) {
			continue
		}
		blocked = append(blocked, api.Blocked{
			Module: m.Module, Message: fmt.Sprintf("%s%s has a %s, but %v", e.Host, e.Path, kindNames[e.Kind()], err),
			Remedy: "add that route to module.json, or run: " + e.RemoveCommand(),
		})
	}
	return blocked
}

// checkPassed reports the routes that are protected only by the entries of a module whose place they take.
func checkPassed(m Module, applied []protectedRoute) (blocked []api.Blocked) {
	reported := map[string]bool{}
	for _, r := range applied {
		for kind, rule := range r.rules {
			if rule.openCommand == "" || reported[rule.ID] {
				continue
			}
			reported[rule.ID] = true
			command := "mesh route protect " + m.Module
			if rule.path != "/" {
				command += " --path " + rule.path
			}
			blocked = append(blocked, api.Blocked{
				Module:  m.Module,
				Message: fmt.Sprintf("it would serve %s%s without the %s of %s", r.Host, r.Prefix(), kindNames[kind], Describe(rule.RouteSelector)),
				Remedy:  command + rule.protectFlags() + "; or, to open it: " + rule.openCommand,
			})
		}
	}
	return blocked
}

// protectFlags returns the flags of mesh route protect that set an entry of the same kind.
func (e Entry) protectFlags() string {
	switch {
	case e.Kind() == From:
		return " --from ADDRESSES"
	case e.Auth != nil:
		return " --auth " + e.Auth.Module + e.Auth.Path
	case e.Kind() == Auth:
		return " --auth MODULE"
	}
	return ""
}

// CheckSelector returns an error unless the module's routes can be protected exactly as one of its selectors specifies.
func (m Module) CheckSelector(s api.RouteSelector) error {
	if s.Host+s.Path == "" {
		return nil
	}
	err := ErrNoRoute
	for _, r := range m.Routes {
		switch {
		case r.Port == 0 || !r.hasHost(s.Host):
		case covers(s.Path, r.Prefix()):
			err = nil
		case !m.serves(r, s.Path):
		case m.canSeparate(r, s.Path):
			err = nil
		default:
			return ErrNotSeparable
		}
	}
	return err
}

// CheckHostRemoval refuses the removal of a host name that one of the module's stored entries names. Removing the entry with it would
// leave the name open if it returned, as it does in a restore.
func (s Set) CheckHostRemoval(module, host string) error {
	var commands []string
	for _, e := range s.Entries {
		if !e.Removed && !e.Previews && e.Target == module && e.Host == host {
			commands = append(commands, e.RemoveCommand())
		}
	}
	if len(commands) == 0 {
		return nil
	}
	return &api.Error{
		Code: api.CodeConflict, Message: host + " of " + module + " has a password or condition of its own",
		Remedy: "remove that first: " + strings.Join(commands, " && "),
	}
}

// checkSignInUsers reports the entries that could not ask a sign-in module.
func (s Set) checkSignInUsers(module string, resources []schema.Resource) (blocked []api.Blocked) {
	for _, user := range s.SignInUsers(module) {
		err := CheckSignInRoute(*user.Auth, resources)
		if err == nil {
			continue
		}
		blocked = append(blocked, api.Blocked{
			Module: module, Message: fmt.Sprintf("%v, which checks the visitors of %s", err, Describe(user.RouteSelector)),
			Remedy: "correct the routes in module.json, choose another with mesh route protect --auth, or run: " + user.RemoveCommand(),
		})
	}
	return blocked
}

func anyRoute(resources []schema.Resource, match func(schema.Route) bool) bool {
	return slices.ContainsFunc(resources, func(r schema.Resource) bool { return slices.ContainsFunc(r.Routes, match) })
}

// SignInUsers returns the stored or deployed entries that ask a module.
func (s Set) SignInUsers(module string) (users []Entry) {
	for _, e := range s.Entries {
		if e.Auth != nil && e.Auth.Module == module {
			e.keptBy = s.findKeeper(e)
			users = append(users, e)
		}
	}
	return users
}

// findKeeper returns an environment's module that keeps a removed entry of production, or "".
func (s Set) findKeeper(e Entry) string {
	if !e.Removed || e.Previews {
		return ""
	}
	for _, module := range slices.Sorted(maps.Keys(s.Deployed)) {
		if s.isDeployed(module, e) && strings.HasPrefix(module, e.Target+"-") {
			return module
		}
	}
	return ""
}

// CheckSignInRoute returns an error unless the sign-in module's resources route the path of auth to exactly one port. Asking any
// other server could admit everyone, because it may answer 200 to anything.
func CheckSignInRoute(auth api.RouteAuth, resources []schema.Resource) error {
	type destination struct {
		container string
		route     schema.Route
	}
	path := askedPath(auth)
	byHost := map[string]destination{}
	for _, resource := range resources {
		for _, route := range resource.Routes {
			matches := mayBeAsked(auth, route)
			if longest, found := byHost[route.Host]; matches && (!found || len(route.Prefix()) > len(longest.route.Prefix())) {
				byHost[route.Host] = destination{resource.ID, route}
			}
		}
	}
	ports := map[string]bool{}
	for _, d := range byHost {
		if d.route.Port != 0 {
			ports[fmt.Sprint(d.container, ":", d.route.Port)] = true
		}
	}
	switch len(ports) {
	case 0:
		return fmt.Errorf("%s %w for %s%s", auth.Module, ErrNoSignInRoute, auth.Host, path)
	case 1:
		return nil
	}
	return fmt.Errorf("%s %w for %s", auth.Module, ErrAmbiguousSignInRoute, path)
}

func askedPath(auth api.RouteAuth) string {
	path, _, _ := strings.Cut(cmp.Or(auth.Path, "/"), "?")
	return path
}

// mayBeAsked reports whether a sign-in module's route gets the requests of auth, unless its host name has a longer one.
func mayBeAsked(auth api.RouteAuth, route schema.Route) bool {
	return (auth.Host == "" || auth.Host == route.Host) && covers(route.Prefix(), askedPath(auth))
}

// withoutAmbiguousSignIn returns a sign-in module's routes without those that would let the ingress ask a second server. The routes
// that it asks now stay. If none does, it answers 503.
func (m Module) withoutAmbiguousSignIn(auth api.RouteAuth) []Route {
	if !isAmbiguous(auth, m.Routes) {
		return m.Routes
	}
	newHosts := map[string]bool{}
	for _, r := range m.Routes {
		if m.isNew(r) && mayBeAsked(auth, r.Route) && m.serves(r, askedPath(auth)) {
			newHosts[r.Host] = true
		}
	}
	// The shorter routes of a host name go too, because they would be asked instead.
	routes := slices.DeleteFunc(slices.Clone(m.Routes), func(r Route) bool { return newHosts[r.Host] && mayBeAsked(auth, r.Route) })
	if !isAmbiguous(auth, routes) {
		return routes
	}
	return slices.DeleteFunc(routes, func(r Route) bool { return mayBeAsked(auth, r.Route) })
}

func isAmbiguous(auth api.RouteAuth, routes []Route) bool {
	var resources []schema.Resource
	for _, r := range routes {
		resources = append(resources, schema.Resource{ID: r.Container, Routes: []schema.Route{r.Route}})
	}
	return errors.Is(CheckSignInRoute(auth, resources), ErrAmbiguousSignInRoute)
}

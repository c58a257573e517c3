package protection

import (
	"cmp"
	"errors"
	"fmt"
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

// Check returns why a version of a module must be held back, without the reason code. Otherwise renaming a route would open it,
// or close those that depend on it. resources have expanded routes.
func (s Set) Check(module string, resources []schema.Resource) (blocked []api.Blocked) {
	for _, e := range s.Entries {
		applies := !e.Removed || s.keeps(module, e)
		if applies && !e.Previews && e.Target == module && e.Host+e.Path != "" && !hasNamedRoute(resources, e.RouteSelector) {
			blocked = append(blocked, api.Blocked{
				Module: module, Remedy: "add that route to module.json, or run: " + e.RemoveCommand(),
				Message: fmt.Sprintf("%s%s has a %s, but is not the host or path of a route with a port", e.Host, e.Path, kindNames[e.Kind()]),
			})
		}
	}
	for _, user := range s.SignInUsers(module) {
		if err := CheckSignInRoute(*user.Auth, resources); err != nil {
			blocked = append(blocked, api.Blocked{
				Module: module, Message: fmt.Sprintf("%v, which checks the visitors of %s", err, Describe(user.RouteSelector)),
				Remedy: "correct the routes in module.json, choose another with mesh route protect --auth, or run: " + user.RemoveCommand(),
			})
		}
	}
	return blocked
}

func hasNamedRoute(resources []schema.Resource, s api.RouteSelector) bool {
	return anyRoute(resources, func(r schema.Route) bool {
		return r.Port != 0 && (s.Host == "" || s.Host == r.Host) && (s.Path == "" || s.Path == r.Prefix())
	})
}

func routesPath(route schema.Route, path string) bool {
	return strings.HasPrefix(path+"/", strings.TrimSuffix(route.Prefix(), "/")+"/")
}

func anyRoute(resources []schema.Resource, match func(schema.Route) bool) bool {
	return slices.ContainsFunc(resources, func(r schema.Resource) bool { return slices.ContainsFunc(r.Routes, match) })
}

// HasCondition reports whether a route of the resources has an address list or a forward authentication.
func HasCondition(resources []schema.Resource) bool {
	return anyRoute(resources, func(r schema.Route) bool {
		ids := ParseIDs(r.PasswordID)
		return ids[From] != "" || ids[Auth] != ""
	})
}

// SignInUsers returns the stored or deployed entries that ask a module.
func (s Set) SignInUsers(module string) (users []Entry) {
	for _, e := range s.Entries {
		if e.Auth != nil && e.Auth.Module == module {
			users = append(users, e)
		}
	}
	return users
}

// CheckSignInRoute returns an error unless the sign-in module's resources route the path of auth to exactly one port. Asking any
// other server could admit everyone, because it may answer 200 to anything.
func CheckSignInRoute(auth api.RouteAuth, resources []schema.Resource) error {
	type destination struct {
		container string
		route     schema.Route
	}
	path, _, _ := strings.Cut(cmp.Or(auth.Path, "/"), "?")
	byHost := map[string]destination{}
	for _, resource := range resources {
		for _, route := range resource.Routes {
			matches := (auth.Host == "" || auth.Host == route.Host) && routesPath(route, path)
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

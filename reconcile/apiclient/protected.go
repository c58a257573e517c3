package apiclient

import (
	"context"
	"strings"

	"github.com/mesh-control/mesh/internal/protocol/inspection"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

// ProtectedPages returns the stored protections, if a launch's options can add a route. client may be nil. If they cannot be read,
// it returns none, so that only a launch that needs one is refused.
func ProtectedPages(ctx context.Context, client api.Caller, o schema.LaunchOptions) (pages []inspection.ProtectedPages) {
	if client == nil || (o.Port == 0 && o.Host == "") {
		return nil
	}
	list, err := api.RouteList.Do(ctx, client, api.None{})
	if err != nil {
		return nil
	}
	add := func(routes api.RouteSelector) {
		if !routes.Previews {
			pages = append(pages, inspection.ProtectedPages{Module: routes.Target, Host: routes.Host, Path: routes.Path})
		}
	}
	for _, password := range list.Passwords {
		if !strings.HasPrefix(password.User, ":") { // such a password only accompanies a condition
			add(password.RouteSelector)
		}
	}
	for _, condition := range list.Conditions {
		if !condition.Removed && (len(condition.From) > 0 || condition.Auth != nil) {
			add(condition.RouteSelector)
		}
	}
	return pages
}

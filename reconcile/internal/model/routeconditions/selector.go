package routeconditions

import (
	"context"
	"fmt"
	"strings"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/schema"
)

// ErrUnknownRepository is the error for previews of a repository that [ResolveSelector] does not know.
var ErrUnknownRepository = &api.Error{Code: api.CodeNotFound, Message: "no watched repository has that URL or module", Remedy: "mesh repo ls"}

// ResolveSelector returns the selector of a password or condition in its stored form, and for previews reports whether the repository is known.
// supportsEnvironments is inventory.SupportsEnvironments.
func ResolveSelector(
	ctx context.Context, q extension.Queryer, in api.RouteSelector, supportsEnvironments func(context.Context, extension.Queryer) (bool, error),
) (_ api.RouteSelector, known bool, _ error) {
	route := schema.Route{Host: in.Host, Path: in.Path}
	if in.Host == "" {
		route.Host = "localhost"
	}
	if err := route.Check(); err != nil {
		return in, false, &api.Error{Code: api.CodeInvalidInput, Message: err.Error()}
	}
	in.Path = strings.TrimSuffix(route.Prefix(), "/")
	if !in.Previews {
		return in, false, nil
	}
	if in.Host+in.Path != "" {
		return in, false, &api.Error{Code: api.CodeInvalidInput, Message: "a password or condition for previews covers all of their routes; omit the host and path"}
	}
	supported, err := supportsEnvironments(ctx, q)
	if err != nil {
		return in, false, err
	}
	if !supported {
		return in, false, nil
	}
	err = q.QueryRow(ctx, `
SELECT coalesce(min(parent.url), $1), count(*) > 0
FROM catalogue.repositories r JOIN catalogue.repositories parent ON parent.id = coalesce(r.parent_id, r.id)
WHERE r.url = $1 OR r.id IN (SELECT repository_id FROM catalogue.sources WHERE module = $1 AND holder)`, in.Target).Scan(&in.Target, &known)
	if err != nil {
		return in, false, fmt.Errorf("look up the repository of the previews: %w", err)
	}
	return in, known, nil
}

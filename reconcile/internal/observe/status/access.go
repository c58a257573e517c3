package status

import (
	"context"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

func describeAccess(ctx context.Context, c *extension.MethodContext, in api.AccessIn) (api.AccessOut, error) {
	out := api.AccessOut{Name: c.Caller.Name, Actions: []string{}}
	actions := c.Registry.Actions()
	scopes, err := c.Scopes(ctx, actions...)
	if err != nil {
		return out, err
	}
	for _, action := range actions {
		if scope := scopes[action]; scope.Module(in.Module) {
			out.Actions = append(out.Actions, action)
		} else if !scope.Denied() {
			out.Limited = append(out.Limited, action)
		}
	}
	out.Grants, err = c.Grants(ctx)
	return out, err
}

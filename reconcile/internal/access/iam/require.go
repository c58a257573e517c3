package iam

import (
	"context"
	"slices"

	"github.com/mesh-control/mesh/reconcile/extension"
)

// RequireAlso refuses the caller of a filtered method, unless it has further actions wherever it has the method's own. It works
// inside the method's transaction.
func RequireAlso(ctx context.Context, c *extension.MethodContext, actions ...string) error {
	for _, action := range slices.DeleteFunc(slices.Clone(actions), c.Caller.Allows) {
		permissions, err := loadPermissions(ctx, c.Tx, c.Caller.Name)
		if err != nil {
			return err
		}
		granted := scopesAllowing(permissions, action)
		sameScopes := c.Scope.Limited && !slices.ContainsFunc(c.Scope.Granted, func(scope string) bool { return !slices.Contains(granted, scope) })
		if !slices.Contains(granted, "") && !sameScopes {
			return extension.Forbidden(c.Caller, action)
		}
	}
	return nil
}

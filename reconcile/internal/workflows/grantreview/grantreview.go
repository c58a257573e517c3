// Package grantreview is the extension that describes the effects of a grant that its author may not expect.
//
// Neither is a reason to refuse: a role on a module lets its holder launch that module, and some operators need the whole mesh.
package grantreview

import (
	"context"
	"strings"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/access/iam"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
)

// Extension returns the extension to register with the controller.
func Extension() extension.Extension {
	return extension.Extension{
		Name:     "grant-review",
		Requires: []string{"iam", "inventory"},
		API: func(*extension.Context) []extension.Method {
			return []extension.Method{extension.Handle(api.GrantReview, extension.Options{}, reviewGrant)}
		},
	}
}

func reviewGrant(ctx context.Context, c *extension.MethodContext, grant api.Grant) (out api.GrantReviewOut, err error) {
	kind, name, _ := strings.Cut(grant.Scope, "/")
	switch kind {
	case "":
		return reviewUnlimited(ctx, c, grant.Role)
	case "module":
		err = inventory.RequireModule(ctx, c.Tx, name)
	case "node":
		err = inventory.RequireNode(ctx, c.Tx, name)
	}
	if !api.HasCode(err, api.CodeNotFound) {
		return out, err
	}
	out.Warnings = []api.PlanWarning{{Message: "there is no " + kind + " " + name + "; the role applies once it exists"}}
	return out, nil
}

// reviewUnlimited says nothing about a role that can grant roles, whose power is its purpose.
func reviewUnlimited(ctx context.Context, c *extension.MethodContext, name string) (out api.GrantReviewOut, _ error) {
	role, err := iam.FindRole(ctx, c.Tx, name)
	if err != nil {
		return out, err
	}
	allows := extension.Caller{Actions: role.Actions}.Allows
	choosesCode := allows(api.SnapshotPut.Action) || allows(api.RepositoryAdd.Action)
	if choosesCode && allows(api.DeliveryPush.Action) && !allows(api.OperatorGrant.Action) {
		out.Warnings = []api.PlanWarning{{
			Message: name + " on the whole mesh can deploy any code, which gives root on every node",
			Remedy:  "a role that is limited to module/NAME deploys only unprivileged containers",
		}}
	}
	return out, nil
}

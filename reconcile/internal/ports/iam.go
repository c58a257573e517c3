package ports

import (
	"context"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/schema"
)

// IAM is the port of the iam extension.
type IAM interface {
	// Role returns a built-in or custom role.
	Role(ctx context.Context, q extension.Queryer, name string) (api.Role, error)
	// Roles returns the custom roles.
	Roles(ctx context.Context, q extension.Queryer) ([]schema.MeshRole, error)
	// GroupRoles returns the roles of the identity provider's groups.
	GroupRoles(ctx context.Context, q extension.Queryer) ([]schema.MeshGroup, error)
	// Operators omits the installer's operator, which has permissions without a role, and the members of groups.
	Operators(ctx context.Context, q extension.Queryer) ([]schema.MeshOperator, error)
	// GroupsOf returns the operator's groups at the identity provider.
	GroupsOf(ctx context.Context, q extension.Queryer, operator string) ([]string, error)
	// OperatorGrantsBy returns the sorted roles that the operator has granted to others, except members of groups.
	OperatorGrantsBy(ctx context.Context, q extension.Queryer, operator string) ([]api.OperatorGrantIn, error)
	// GroupGrantsBy returns the sorted roles that the operator has granted to groups.
	GroupGrantsBy(ctx context.Context, q extension.Queryer, operator string) ([]api.GroupMapping, error)
}

// IAMOf returns the port of the iam extension.
func IAMOf(c *extension.Context) IAM { return find[IAM](c, "iam") }

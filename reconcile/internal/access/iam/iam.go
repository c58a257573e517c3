package iam

import (
	"context"
	"embed"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

//go:embed migrations/*.sql
var migrations embed.FS

// Extension returns the extension to register with the controller.
func Extension() extension.Extension { return ExtensionWith(nil) }

// Revoker ends what an operator has started in other extensions. Its methods run in the transaction of the change.
type Revoker interface {
	TokenReplaced(ctx context.Context, c *extension.MethodContext, operator string) error
	OperatorRemoved(ctx context.Context, c *extension.MethodContext, operator string) error
}

// ExtensionWith is like [Extension], and calls revoker unless it is nil.
func ExtensionWith(revoker Revoker) extension.Extension {
	i := &iam{revoker: revoker}
	return extension.Extension{
		Name:       "iam",
		Migrations: extension.Migrations(migrations, "iam"),
		API: func(c *extension.Context) []extension.Method {
			i.host = c
			i.store = c.Store
			return append(i.apiMethods(), groupMethods()...)
		},
		Reconcilers: []extension.Reconciler{{
			Name: "iam.reconcile", ShardBy: extension.ShardNone, Periodic: []extension.Periodic{{Key: "all", Every: 5 * time.Minute}},
			Run: func(ctx context.Context, run *extension.Run, _ string) (string, error) {
				return extension.Done, run.Tx(ctx, func(tx pgx.Tx) error { return run.Project(ctx, tx) })
			},
		}},
		// Permission checks use a stored copy of each API object's tenant and labels. Refresh that copy
		// before serving the first request.
		Start: func(ctx context.Context, c *extension.Context) error {
			return c.Transact(ctx, func(tx pgx.Tx) error { return c.Project(ctx, tx) })
		},
		SelfCheck: checkTokenExpiry,
		Prune:     pruneExpiredMembers,
		Gives:     extension.Ports{IAM: i},
		Catalog: extension.Catalog{
			Actions:       []string{api.OperatorList.Action, api.OperatorAdd.Action},
			ResourceTypes: []string{"tenant", "label", "operator", "role", "group"},
		},
	}
}

type iam struct {
	host    *extension.Context
	store   extension.Queryer
	revoker Revoker
}

// Within returns an IAM that reads from tx, and so needs no second connection.
func (i *iam) Within(tx pgx.Tx) extension.IAM { return &iam{host: i.host, store: tx} }

// operatorAuditResources returns the operator and the granted roles as a list for the audit log. It is used
// by API calls that change an operator.
func operatorAuditResources(operator string, grants ...api.Grant) []extension.Resource {
	resources := []extension.Resource{{Type: "operator", ID: operator}}
	for _, grant := range grants {
		resources = append(resources, extension.Resource{Type: "role", ID: grant.String()})
	}
	return resources
}

func auditResourcesForNewOperator(in api.OperatorAddIn) []extension.Resource {
	return operatorAuditResources(in.Name, in.Grants...)
}

func (i *iam) apiMethods() []extension.Method {
	type mc = extension.MethodContext
	granted := extension.OnAll(func(in api.OperatorGrantIn) []extension.Resource {
		return operatorAuditResources(in.Name, in.Grant)
	}, "operator", "role")
	return []extension.Method{
		extension.Handle(api.OperatorList, extension.Options{}, func(ctx context.Context, c *mc, _ api.None) (api.OperatorListOut, error) {
			operators, err := readOperators(ctx, c.Tx)
			return api.OperatorListOut{Operators: operators}, err
		}),
		extension.Handle(api.OperatorAdd, extension.Options{
			Secret: true, Resources: extension.OnAll(auditResourcesForNewOperator, "operator", "role"), Validate: extension.Valid(validateNewOperator),
		}, i.addOperator),
		extension.Handle(api.OperatorRenew, extension.Options{
			Secret:    true,
			Resources: extension.On("operator", func(in api.OperatorTokenIn) string { return in.Name }),
			Validate:  extension.Valid(func(in api.OperatorTokenIn) error { return checkTokenLifetime(in.Days) }),
		}, i.renewToken),
		extension.Handle(api.OperatorRemove, extension.Options{
			Resources: extension.On("operator", func(in api.OperatorRef) string { return in.Name }),
		}, i.removeOperator),
		extension.Handle(api.OperatorGrant, extension.Options{Resources: granted}, i.grantRole),
		extension.Handle(api.OperatorRevoke, extension.Options{Resources: granted}, i.revokeRole),
		extension.Handle(api.RoleList, extension.Options{}, func(ctx context.Context, c *mc, _ api.None) (api.RoleListOut, error) {
			roles, err := readRoles(ctx, c.Tx)
			return api.RoleListOut{Roles: roles, Actions: c.Registry.Actions()}, err
		}),
		extension.Handle(api.RolePut, extension.Options{Resources: extension.On("role", func(in api.Role) string { return in.Name })}, i.putRole),
		extension.Handle(api.RoleRemove, extension.Options{Resources: extension.On("role", func(in api.RoleRef) string { return in.Name })}, i.removeRole),
	}
}

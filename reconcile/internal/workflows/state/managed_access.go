package state

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/access/iam"
	"github.com/mesh-control/mesh/reconcile/internal/machines/streams"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/schema"
)

var moduleGrants = managedList[schema.MeshGrant]{
	kind: "grant", readAction: api.ModuleGrantList.Action, name: schema.MeshGrant.ID,
	field: func(d *document) *[]schema.MeshGrant { return &d.Grants },
	read: func(ctx context.Context, v *view) ([]storedEntry[schema.MeshGrant], error) {
		return unversioned(inventory.ModuleGrants(ctx, v.Tx))
	},
	module: func(e schema.MeshGrant) string { return e.Module },
	put: func(ctx context.Context, w *writer, e schema.MeshGrant, _ *schema.MeshGrant) error {
		return call(ctx, w, api.ModuleGrantChange, api.ModuleGrantIn{Module: e.Module, Grant: []string{e.Grant}})
	},
	remove: func(ctx context.Context, w *writer, e schema.MeshGrant) error {
		return call(ctx, w, api.ModuleGrantChange, api.ModuleGrantIn{Module: e.Module, Revoke: []string{e.Grant}})
	},
}

var sshAccess = managedList[string]{
	kind: "ssh-access", readAction: api.NodeList.Action,
	field: func(d *document) *[]string { return &d.SSHAccess },
	name:  func(node string) string { return node },
	read: func(ctx context.Context, v *view) ([]storedEntry[string], error) {
		return unversioned(streams.SSHNodes(ctx, v.Tx))
	},
	put: func(ctx context.Context, w *writer, node string, _ *string) error {
		return call(ctx, w, api.NodeSSHAccess, api.NodeSSHAccessIn{Node: node, Enabled: true})
	},
	remove: func(ctx context.Context, w *writer, node string) error {
		return call(ctx, w, api.NodeSSHAccess, api.NodeSSHAccessIn{Node: node})
	},
}

var roles = managedList[schema.MeshRole]{
	kind: "role", readAction: api.RoleList.Action, name: schema.MeshRole.ID,
	field: func(d *document) *[]schema.MeshRole { return &d.Roles },
	read: func(ctx context.Context, v *view) ([]storedEntry[schema.MeshRole], error) {
		return unversioned(iam.Roles(ctx, v.Tx))
	},
	compared: fieldsExcept[schema.MeshRole]("name"),
	put: func(ctx context.Context, w *writer, e schema.MeshRole, _ *schema.MeshRole) error {
		return call(ctx, w, api.RolePut, api.Role{Name: e.Name, Summary: e.Summary, Actions: e.Actions})
	},
	remove: func(ctx context.Context, w *writer, e schema.MeshRole) error {
		return call(ctx, w, api.RoleRemove, api.RoleRef{Name: e.Name})
	},
}

var groups = managedList[schema.MeshGroup]{
	kind: "group", readAction: api.GroupList.Action, name: schema.MeshGroup.ID,
	field: func(d *document) *[]schema.MeshGroup { return &d.Groups },
	read: func(ctx context.Context, v *view) ([]storedEntry[schema.MeshGroup], error) {
		return unversioned(iam.GroupRoles(ctx, v.Tx))
	},
	put: func(ctx context.Context, w *writer, e schema.MeshGroup, _ *schema.MeshGroup) error {
		return call(ctx, w, api.GroupGrant, api.GroupMapping{Group: e.Group, Role: e.Role, Scope: e.On})
	},
	remove: func(ctx context.Context, w *writer, e schema.MeshGroup) error {
		return call(ctx, w, api.GroupRevoke, api.GroupMapping{Group: e.Group, Role: e.Role, Scope: e.On})
	},
	// A member who is left without a role is removed.
	protected: func(v *view, e schema.MeshGroup) bool { return slices.Contains(v.callerGroups, e.Group) },
}

var operators = managedList[schema.MeshOperator]{
	kind: "operator", readAction: api.OperatorList.Action, name: schema.MeshOperator.ID,
	field: func(d *document) *[]schema.MeshOperator { return &d.Operators },
	read: func(ctx context.Context, v *view) ([]storedEntry[schema.MeshOperator], error) {
		return unversioned(iam.Operators(ctx, v.Tx))
	},
	compared: func(e schema.MeshOperator) map[string]string {
		return map[string]string{"roles": fmt.Sprintf("%q", grantsOf(e))}
	},
	put: putOperator,
	remove: func(ctx context.Context, w *writer, e schema.MeshOperator) error {
		return call(ctx, w, api.OperatorRemove, api.OperatorRef{Name: e.Name})
	},
	protected: func(v *view, e schema.MeshOperator) bool { return e.Name == v.Caller.Name },
}

func grantsOf(e schema.MeshOperator) (grants []api.Grant) {
	for _, role := range e.Roles {
		grants = append(grants, api.Grant{Role: role.Role, Scope: role.On})
	}
	slices.SortFunc(grants, func(a, b api.Grant) int { return strings.Compare(a.String(), b.String()) })
	return slices.Compact(grants)
}

func putOperator(ctx context.Context, w *writer, e schema.MeshOperator, previous *schema.MeshOperator) error {
	wanted := grantsOf(e)
	if previous == nil {
		w.notes = append(w.notes, e.Name+" needs a token: mesh operator token "+e.Name)
		// Nobody gets this token. It expires, so that the operator does not count as the administrator who must remain.
		return call(ctx, w, api.OperatorAdd, api.OperatorAddIn{Name: e.Name, Grants: wanted, Days: 1})
	}
	held := grantsOf(*previous)
	for _, grant := range without(wanted, held) {
		if err := call(ctx, w, api.OperatorGrant, api.OperatorGrantIn{Name: e.Name, Grant: grant}); err != nil {
			return err
		}
	}
	for _, grant := range without(held, wanted) {
		if err := call(ctx, w, api.OperatorRevoke, api.OperatorGrantIn{Name: e.Name, Grant: grant}); err != nil {
			return err
		}
	}
	return nil
}

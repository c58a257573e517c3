package removal

import (
	"context"
	"maps"
	"slices"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/moduledata"
	"github.com/mesh-control/mesh/reconcile/internal/model/protection"
)

func (p *Plan) checkRemovable(ctx context.Context, q extension.Queryer, mesh compose.Mesh) error {
	module := p.Module
	refuse := func(message, remedy string) error {
		return &api.Error{Code: api.CodeConflict, Message: module + message, Remedy: remedy}
	}
	own, err := inventory.IsOwnModule(ctx, q, module)
	if err != nil {
		return err
	}
	if own {
		return refuse(" is part of Mesh", "to take it off a node, run mesh unassign "+module+" --node NODE")
	}
	if environment, ok := mesh.Environments[module]; ok && !p.InEnvironment {
		return refuse(" belongs to the environment "+environment.Name, "mesh env rm "+environment.Name)
	}
	if dependent := findDependent(mesh, module); dependent != "" {
		return refuse(" is used by "+dependent, "first give that module another provider or database, or run mesh rm "+dependent+" --delete-data")
	}
	for _, user := range mesh.Protections.SignInUsers(module) {
		leavesToo := p.InEnvironment && mesh.Environments[user.Target].ID == mesh.Environments[module].ID
		if !leavesToo {
			return refuse(" checks the visitors of "+protection.Describe(user.RouteSelector),
				"first choose another module with mesh route protect --auth, or run: "+user.RemoveCommand())
		}
	}
	conflicts, err := moduledata.ReadConflicts(ctx, q)
	if err != nil {
		return err
	}
	if conflict := conflicts.Of(module); conflict != nil { // the controller does not know where the data is
		return conflict.Refusal()
	}
	return nil
}

// findDependent returns another module that is bound to a module, has a database on it, or shares its database.
func findDependent(mesh compose.Mesh, module string) string {
	for _, owner := range slices.Sorted(maps.Keys(mesh.Databases)) {
		if owner != module && slices.ContainsFunc(mesh.Databases[owner], func(d compose.Database) bool { return d.Provider == module }) {
			return owner
		}
	}
	for _, node := range mesh.Nodes {
		for _, placed := range compose.Resolve(mesh, node.Name).Modules {
			consumer := placed.Assignment.Module
			for provision, binding := range placed.Bindings {
				if consumer != module && (binding.Module == module || mesh.Shares[consumer][provision] == module) {
					return consumer
				}
			}
		}
	}
	return ""
}

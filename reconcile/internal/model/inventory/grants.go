package inventory

import (
	"context"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/isolation"
)

func grantMethods() []extension.Method {
	return []extension.Method{
		// A grant gives root on any node, so permission on the module is not enough.
		extension.Handle(api.ModuleGrantChange, extension.Options{Validate: extension.Valid(validateGrants)}, changeGrants),
		extension.Handle(api.ModuleGrantList, extension.Options{
			Resources: extension.On("module", func(in api.ModuleGrantListIn) string { return in.Module }),
		}, func(ctx context.Context, c *extension.MethodContext, in api.ModuleGrantListIn) (api.ModuleGrants, error) {
			return listGrants(ctx, c.Tx, in.Module)
		}),
	}
}

func validateGrants(in api.ModuleGrantIn) error {
	for _, name := range in.Grant {
		if err := isolation.CheckGrant(name); err != nil {
			return err
		}
	}
	return nil
}

func listGrants(ctx context.Context, q Queryer, module string) (api.ModuleGrants, error) {
	if err := RequireModule(ctx, q, module); err != nil {
		return api.ModuleGrants{}, err
	}
	mesh, err := MeshOf(ctx, q, "")
	if err != nil {
		return api.ModuleGrants{}, err
	}
	out := api.ModuleGrants{Granted: append([]string{}, mesh.Granted[module]...), Missing: []string{}}
	for _, name := range compose.NeededGrants(mesh.Manifests[module].Document) {
		if !slices.Contains(out.Granted, name) {
			out.Missing = append(out.Missing, name)
		}
	}
	return out, nil
}

func changeGrants(ctx context.Context, c *extension.MethodContext, in api.ModuleGrantIn) (api.ModuleGrants, error) {
	if err := LockAssignments(ctx, c.Tx); err != nil {
		return api.ModuleGrants{}, err
	}
	current, err := listGrants(ctx, c.Tx, in.Module)
	if err != nil {
		return current, err
	}
	for _, name := range in.Revoke {
		if !slices.Contains(current.Granted, name) {
			return current, &api.Error{
				Code: api.CodeNotFound, Message: fmt.Sprintf("%s has no grant %.200q", in.Module, name), Remedy: "mesh module grants " + in.Module,
			}
		}
	}
	_, err = c.Tx.Exec(ctx, `
WITH revoked AS (DELETE FROM mesh.module_grants WHERE module = $1 AND name = ANY($3))
INSERT INTO mesh.module_grants (module, name) SELECT $1, unnest($2::text[]) ON CONFLICT DO NOTHING`, in.Module, in.Grant, in.Revoke)
	if err != nil {
		return current, fmt.Errorf("store the grants of %s: %w", in.Module, err)
	}
	if err := InvalidateUsers(ctx, c.Context, c.Tx, in.Module); err != nil {
		return current, err
	}
	return listGrants(ctx, c.Tx, in.Module)
}

// ForgetGrants deletes the grants of a module. The caller recomposes its nodes.
func ForgetGrants(ctx context.Context, tx pgx.Tx, module string) error {
	return store.Exec(ctx, tx, "delete the grants of "+module, `DELETE FROM mesh.module_grants WHERE module = $1`, module)
}

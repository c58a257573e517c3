package inventory

import (
	"context"
	"maps"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/schema"
)

// bookDevices books the devices that newly assigned modules claim on node, and returns the claims that cannot be met.
func bookDevices(
	ctx context.Context, c *extension.Context, tx pgx.Tx, mesh compose.Mesh, node string, modules []string,
) ([]api.Blocked, error) {
	if c.Devices == nil || !claimsDevices(mesh, node, modules) {
		return nil, nil
	}
	manifests := map[string]schema.Manifest{}
	for _, module := range modules {
		manifests[module] = mesh.On(module, node).Document
	}
	return c.Devices.Book(ctx, tx, node, manifests)
}

func claimsDevices(mesh compose.Mesh, node string, modules []string) bool {
	return slices.ContainsFunc(modules, func(module string) bool {
		return slices.ContainsFunc(mesh.On(module, node).Document.Claims, func(claim schema.Claim) bool { return claim.Device != "" })
	})
}

// bookDevicesWithDependencies is bookDevices for assignments on any nodes whose dependencies are not recorded yet.
func bookDevicesWithDependencies(ctx context.Context, c *extension.Context, tx pgx.Tx, put []api.Assignment) ([]api.Blocked, error) {
	mesh, err := Mesh(ctx, tx)
	if err != nil {
		return nil, err
	}
	mesh = mesh.Indexed()
	byNode := map[string][]string{}
	for _, a := range put {
		byNode[a.Node] = append(byNode[a.Node], a.Module)
	}
	var unmet []api.Blocked
	for _, node := range slices.Sorted(maps.Keys(byNode)) {
		modules := byNode[node]
		for _, dependency := range compose.Resolve(mesh, node).Brought() {
			modules = append(modules, dependency.Module)
		}
		if !claimsDevices(mesh, node, modules) {
			continue
		}
		updated, added, err := AddDependencies(ctx, tx, node) // a booking refers to its assignment
		if err != nil {
			return nil, err
		}
		modules = byNode[node] // a provider that was just added to another node may serve this one too
		for _, dependency := range added {
			modules = append(modules, dependency.Module)
		}
		more, err := bookDevices(ctx, c, tx, updated, node, modules)
		if err != nil {
			return nil, err
		}
		unmet = append(unmet, more...)
	}
	return unmet, nil
}

// refuseUnmet turns the result of booking devices into an error.
func refuseUnmet(unmet []api.Blocked, err error) error {
	if err != nil || len(unmet) == 0 {
		return err
	}
	return &api.Error{Code: api.CodeConflict, Message: api.Messages(unmet), Remedy: unmet[0].Remedy}
}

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

// allocateClaimedDevices allocates the devices that newly assigned modules claim on node, and returns the
// claims that cannot be met.
func allocateClaimedDevices(
	ctx context.Context, c *extension.Context, tx pgx.Tx, mesh compose.Mesh, node string, modules []string,
) ([]api.Blocked, error) {
	if c.Devices == nil || !anyModuleClaimsDevices(mesh, node, modules) {
		return nil, nil
	}
	manifests := map[string]schema.Manifest{}
	for _, module := range modules {
		manifests[module] = mesh.On(module, node).Document
	}
	return c.Devices.Book(ctx, tx, node, manifests)
}

func anyModuleClaimsDevices(mesh compose.Mesh, node string, modules []string) bool {
	return slices.ContainsFunc(modules, func(module string) bool {
		return slices.ContainsFunc(mesh.On(module, node).Document.Claims, func(claim schema.Claim) bool { return claim.Device != "" })
	})
}

// allocateDevicesForAssignments allocates devices, such as GPUs, to newly assigned modules and their
// dependencies. It returns the device claims that cannot be met.
//
// A dependency cannot hold a device until it is assigned. So on nodes that need devices, missing dependencies
// are assigned first.
func allocateDevicesForAssignments(ctx context.Context, c *extension.Context, tx pgx.Tx, assignments []api.Assignment) ([]api.Blocked, error) {
	mesh, err := Mesh(ctx, tx)
	if err != nil {
		return nil, err
	}
	mesh = mesh.Indexed()
	byNode := map[string][]string{}
	for _, a := range assignments {
		byNode[a.Node] = append(byNode[a.Node], a.Module)
	}
	var unmet []api.Blocked
	for _, node := range slices.Sorted(maps.Keys(byNode)) {
		modules := byNode[node]
		for _, dependency := range compose.Resolve(mesh, node).Brought() {
			modules = append(modules, dependency.Module)
		}
		if !anyModuleClaimsDevices(mesh, node, modules) {
			continue
		}
		updated, added, err := AddDependencies(ctx, tx, node) // store the dependencies now: devices can be allocated only to stored assignments
		if err != nil {
			return nil, err
		}
		modules = byNode[node] // rebuild the list, because AddDependencies may have added fewer modules than expected
		for _, dependency := range added {
			modules = append(modules, dependency.Module)
		}
		more, err := allocateClaimedDevices(ctx, c, tx, updated, node, modules)
		if err != nil {
			return nil, err
		}
		unmet = append(unmet, more...)
	}
	return unmet, nil
}

// unmetDeviceClaimsError returns err if it is not nil, and otherwise a conflict error if any device claim is
// unmet.
func unmetDeviceClaimsError(unmet []api.Blocked, err error) error {
	if err != nil || len(unmet) == 0 {
		return err
	}
	return &api.Error{Code: api.CodeConflict, Message: api.Messages(unmet), Remedy: unmet[0].Remedy}
}

package desired

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/schema"
)

// composeWithDevices computes a node's declaration and allocates the devices, such as GPUs, that its modules
// claim. A module whose devices are unavailable stays at its last pushed version. If devices is nil, nothing
// is allocated.
func composeWithDevices(ctx context.Context, tx pgx.Tx, devices extension.Devices, input compose.Input) (compose.Output, error) {
	out, err := composeAgainstLastPush(ctx, tx, input)
	if err != nil || devices == nil {
		return out, err
	}
	if !claimsDevices(input.Mesh, out.Resolution) {
		if booked, err := devices.Booked(ctx, tx, input.Node); err != nil || len(booked.Assignments) == 0 {
			return out, err // there is nothing to book or release
		}
	}
	manifests := map[string]schema.Manifest{}
	for _, placed := range out.Resolution.Modules {
		manifest, _ := input.Mesh.Manifest(placed.Assignment)
		manifests[placed.Assignment.Module] = manifest.Document
	}
	for _, blocked := range out.Blocked {
		delete(manifests, blocked.Module) // a blocked module keeps its last pushed version, so leave its device allocation unchanged
	}
	if input.Blocked, err = devices.Book(ctx, tx, input.Node, manifests); err != nil {
		return out, err
	}
	if len(input.Blocked) > 0 {
		// Recompute the declaration, blocking the modules whose devices are unavailable. Modules blocked in
		// the first computation must stay blocked, because no devices were booked for them. Otherwise a newly
		// freed port or path could unblock them.
		input.Blocked = append(input.Blocked, out.Blocked...)
		if out, err = composeAgainstLastPush(ctx, tx, input); err != nil {
			return out, err
		}
	}
	out.Declaration.Devices, err = devices.Booked(ctx, tx, input.Node)
	return out, err
}

func claimsDevices(mesh compose.Mesh, resolution compose.Resolution) bool {
	return slices.ContainsFunc(resolution.Modules, func(placed compose.Placed) bool {
		manifest, _ := mesh.Manifest(placed.Assignment)
		return slices.ContainsFunc(manifest.Document.Claims, func(c schema.Claim) bool { return c.Device != "" })
	})
}

// addAssignedDevices gives each container access to the devices that are assigned to the container's module.
func addAssignedDevices(declaration schema.Declaration) error {
	return updateContainerDevices(declaration, func(devices []string, path string) []string { return append(slices.Clip(devices), path) })
}

// removeAssignedDevices removes the device paths that addAssignedDevices added to the declaration's
// containers.
func removeAssignedDevices(declaration schema.Declaration) error {
	return updateContainerDevices(declaration, func(devices []string, path string) []string {
		for i, device := range slices.Backward(devices) { // search from the end, where addAssignedDevices appended the path
			if device == path {
				return slices.Concat(devices[:i], devices[i+1:])
			}
		}
		return devices
	})
}

// updateContainerDevices calls updateFn for each container and each device assigned to that container's
// module. The result of updateFn replaces the container's device list in the declaration.
func updateContainerDevices(declaration schema.Declaration, updateFn func(devices []string, path string) []string) error {
	for _, text := range declaration.Devices.Assignments {
		var assigned schema.DeviceAssignment
		if err := json.Unmarshal(text, &assigned); err != nil {
			return fmt.Errorf("decode a device assignment in the declaration for node %s: %w", declaration.Node, err)
		}
		for i, r := range declaration.Resources {
			if !r.RunsImage() || schema.ModuleOf(r.ID) != assigned.Module {
				continue
			}
			for _, device := range assigned.Devices {
				declaration.Resources[i].Devices = updateFn(declaration.Resources[i].Devices, device.Path)
			}
		}
	}
	return nil
}

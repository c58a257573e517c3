package delivery

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/schema"
)

// composeWithDevices composes a node, allocates the devices that its modules claim, and holds back the
// modules that do not get them. devices may be nil.
func composeWithDevices(ctx context.Context, tx pgx.Tx, devices extension.Devices, input compose.Input) (compose.Output, error) {
	out, err := compose.Compose(input)
	if err != nil || devices == nil {
		return out, err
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
		// Compose again, holding back the modules that got no device. That may free a port or path for a
		// module that the first Compose call held back. Keep that module held back anyway, because it was
		// skipped during device allocation.
		input.Blocked = append(input.Blocked, out.Blocked...)
		if out, err = compose.Compose(input); err != nil {
			return out, err
		}
	}
	out.Declaration.Devices, err = devices.Booked(ctx, tx, input.Node)
	return out, err
}

// addAssignedDevices adds the devices assigned to each module to its containers.
func addAssignedDevices(declaration schema.Declaration) error {
	return updateContainerDevices(declaration, func(devices []string, path string) []string { return append(slices.Clip(devices), path) })
}

// removeAssignedDevices undoes addAssignedDevices.
func removeAssignedDevices(declaration schema.Declaration) error {
	return updateContainerDevices(declaration, func(devices []string, path string) []string {
		for i, device := range slices.Backward(devices) { // assigned devices come after those that the module lists itself
			if device == path {
				return slices.Concat(devices[:i], devices[i+1:])
			}
		}
		return devices
	})
}

// updateContainerDevices replaces each container's device list with the result of updateFn, which is called
// once for every device assigned to the container's module.
func updateContainerDevices(declaration schema.Declaration, updateFn func(devices []string, path string) []string) error {
	for _, text := range declaration.Devices.Assignments {
		var assigned schema.DeviceAssignment
		if err := json.Unmarshal(text, &assigned); err != nil {
			return fmt.Errorf("decode a device assignment in the declaration for node %s: %w", declaration.Node, err)
		}
		for i, r := range declaration.Resources {
			if module, _, _ := strings.Cut(r.ID, "/"); r.Type != schema.TypeContainer || module != assigned.Module {
				continue
			}
			for _, device := range assigned.Devices {
				declaration.Resources[i].Devices = updateFn(declaration.Resources[i].Devices, device.Path)
			}
		}
	}
	return nil
}

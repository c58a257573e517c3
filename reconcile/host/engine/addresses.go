package engine

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/client"
)

const loopback = "127.0.0.1"

// Addresses returns a container's address on each of its networks, of which c.Address is the first. It returns only that
// one if the engine does not respond.
func (e *Engine) Addresses(ctx context.Context, c Container) []string {
	if c.Address == "" {
		return nil
	}
	if len(c.Networks) > 1 {
		if found, err := e.cli.ContainerInspect(ctx, c.ID, client.ContainerInspectOptions{}); err == nil {
			return containerIPAddresses(found.Container)
		}
	}
	return []string{c.Address}
}

func containerIPAddress(in container.InspectResponse) string {
	return cmp.Or(containerIPAddresses(in)...)
}

func containerIPAddresses(in container.InspectResponse) (addresses []string) {
	if in.HostConfig != nil && in.HostConfig.NetworkMode == "host" {
		return []string{loopback}
	}
	if in.NetworkSettings == nil {
		return nil
	}
	for _, name := range slices.Sorted(maps.Keys(in.NetworkSettings.Networks)) {
		if endpoint := in.NetworkSettings.Networks[name]; endpoint != nil && endpoint.IPAddress.IsValid() {
			addresses = append(addresses, endpoint.IPAddress.String())
		}
	}
	return addresses
}

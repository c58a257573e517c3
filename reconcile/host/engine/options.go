package engine

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/client"

	"github.com/mesh-control/mesh/schema"
)

func setContainerMounts(host *container.HostConfig, r schema.Resource) {
	for _, m := range r.Mounts {
		kind := mount.TypeBind
		if m.Volume != "" {
			kind = mount.TypeVolume
		}
		host.Mounts = append(host.Mounts, mount.Mount{Type: kind, Source: cmp.Or(m.Volume, m.Source), Target: m.Target, ReadOnly: m.ReadOnly})
	}
	host.Tmpfs = map[string]string{}
	for _, entry := range r.Tmpfs {
		target, options, _ := strings.Cut(entry, ":")
		host.Tmpfs[target] = options
	}
}

func copyContainerOptionsToHostConfig(host *container.HostConfig, r schema.Resource) {
	host.ExtraHosts = slices.Clone(r.ExtraHosts)
	host.ShmSize = r.ShmSize
	host.Sysctls = r.Sysctls
	host.CapDrop = r.DropCapabilities
	host.GroupAdd = r.Groups
	host.SecurityOpt = slices.Clone(r.SecurityOptions)
	host.Privileged = r.Privileged
	if r.Init {
		host.Init = &r.Init
	}
	for _, name := range slices.Sorted(maps.Keys(r.Ulimits)) {
		limit := r.Ulimits[name]
		host.Ulimits = append(host.Ulimits, &container.Ulimit{Name: name, Soft: limit.Soft, Hard: limit.Hard})
	}
}

// IsPodman reports whether the engine is Podman. It returns false if the engine does not respond.
func (e *Engine) IsPodman(ctx context.Context) bool {
	if known := e.podman.Load(); known != nil {
		return *known
	}
	version, err := e.cli.ServerVersion(ctx, client.ServerVersionOptions{})
	if err != nil {
		return false
	}
	podman := false
	for _, component := range version.Components {
		podman = podman || strings.HasPrefix(component.Name, "Podman")
	}
	e.podman.Store(&podman)
	return podman
}

// adaptToPodman rewrites the options that Podman 4.3 reads differently from Docker.
func (e *Engine) adaptToPodman(ctx context.Context, config *container.Config, host *container.HostConfig, network string) error {
	if !e.IsPodman(ctx) {
		return nil
	}
	// To Docker, [""] means "ignore the image's entrypoint"; get the same effect by making the command the entrypoint.
	if slices.Equal(config.Entrypoint, []string{""}) {
		config.Entrypoint, config.Cmd = config.Cmd, nil
	}
	for i, option := range host.SecurityOpt {
		if !strings.Contains(option, "=") {
			host.SecurityOpt[i] = strings.Replace(option, ":", "=", 1)
		}
	}
	for i, entry := range host.ExtraHosts {
		if name, found := strings.CutSuffix(entry, ":host-gateway"); found {
			gateway, err := e.gatewayAddress(ctx, cmp.Or(network, "bridge"))
			if err != nil {
				return fmt.Errorf("look up the gateway address for extra-hosts entry %s: %w", entry, err)
			}
			host.ExtraHosts[i] = name + ":" + gateway
		}
	}
	return nil
}

// gatewayAddress returns the IP address at which containers on the given network reach the node.
func (e *Engine) gatewayAddress(ctx context.Context, network string) (string, error) {
	if network == "host" {
		return loopback, nil
	}
	found, err := e.cli.NetworkInspect(ctx, network, client.NetworkInspectOptions{})
	if err != nil {
		return "", wrapEngineError("inspect network", network, err)
	}
	for _, subnet := range found.Network.IPAM.Config {
		if subnet.Gateway.IsValid() {
			return subnet.Gateway.String(), nil
		}
	}
	return "", fmt.Errorf("network %s has no gateway; use an IP address instead of host-gateway", network)
}

package engine

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/client"

	"github.com/mesh-control/mesh/internal/engineread"
	"github.com/mesh-control/mesh/schema"
)

// Definition describes a container to create. Its paths, volumes and image are already resolved for this
// machine.
type Definition struct {
	Name     string
	Image    string // reference of an image that the engine has already pulled
	Resource schema.Resource
	Env      []string // environment variables: first those from the resource's env files, then those from its "env" field
	Labels   map[string]string
	Maker    map[string]string // subset of Labels that identifies this mesh-host; also set on any networks created for the container
	Networks map[string]string // maps each declared network name to the network's name in the engine
	// NoModuleAlias prevents the module's name from being added as a network alias of the container.
	NoModuleAlias bool
	// OwnedSources lists the mount sources that Mesh manages, and may therefore relabel for SELinux.
	OwnedSources []string
	// OOMScore is the oom_score_adj of the container's processes.
	OOMScore int
	// Supervised, if set, is the container's entrypoint. The stop signal then also reaches the programs that it leaves behind, and
	// the container lasts until they have ended.
	Supervised []string
}

// logLimits caps container logs, so that they cannot fill the disk.
var logLimits = map[string]string{"max-size": "10m", "max-file": "3"}

// Create creates a container without starting it, and returns its id.
func (e *Engine) Create(ctx context.Context, d Definition) (string, error) {
	if entrypoint := d.supervisorEntrypoint(); entrypoint != nil {
		return e.createSupervised(ctx, d, entrypoint)
	}
	return e.create(ctx, d)
}

func (e *Engine) create(ctx context.Context, d Definition) (string, error) {
	config, err := d.containerConfig()
	if err != nil {
		return "", fmt.Errorf("create container %s: %w", d.Name, err)
	}
	host, err := d.dockerHostConfig()
	if err != nil {
		return "", fmt.Errorf("create container %s: %w", d.Name, err)
	}
	e.requestNVIDIADriver(ctx, host)
	if selinuxEnabled() {
		adaptToSELinux(host, d.OwnedSources)
	}
	e.attaching.RLock()
	defer e.attaching.RUnlock()
	first, rest, err := e.ensureNetworks(ctx, d)
	if err != nil {
		return "", err
	}
	if err := e.adaptToPodman(ctx, config, host, first); err != nil {
		return "", err
	}
	options := client.ContainerCreateOptions{Name: d.Name, Config: config, HostConfig: host}
	if first != "" {
		host.NetworkMode = container.NetworkMode(first)
	}
	endpoint := func(name string) *network.EndpointSettings {
		if BuiltIn(name) { // built-in networks do not support aliases
			return &network.EndpointSettings{}
		}
		return &network.EndpointSettings{Aliases: d.networkAliases()}
	}
	if first != "" && first != "host" && first != "none" {
		options.NetworkingConfig = &network.NetworkingConfig{
			EndpointsConfig: map[string]*network.EndpointSettings{first: endpoint(first)},
		}
	}
	created, err := e.cli.ContainerCreate(ctx, options)
	if err != nil {
		return "", wrapEngineError("create container", d.Name, err)
	}
	for _, name := range rest {
		_, err := e.cli.NetworkConnect(ctx, name, client.NetworkConnectOptions{Container: created.ID, EndpointConfig: endpoint(name)})
		if err != nil {
			return "", errors.Join(wrapEngineError("connect to network", name, err), e.Remove(ctx, created.ID))
		}
	}
	return created.ID, nil
}

func (d Definition) networkAliases() []string {
	if d.Resource.Type == schema.TypeJob {
		return nil // a job must not receive connections that are meant for its module
	}
	names := append([]string{d.Labels[LabelID]}, d.Resource.Aliases...)
	if !d.NoModuleAlias {
		names = append(names, d.Labels[LabelModule])
	}
	return names
}

func (d Definition) containerConfig() (*container.Config, error) {
	r := d.Resource
	exposed := network.PortSet{}
	for _, p := range r.Ports {
		port, err := toDockerContainerPort(p)
		if err != nil {
			return nil, err
		}
		exposed[port] = struct{}{}
	}
	config := &container.Config{
		Image: d.Image, Cmd: r.Command, Entrypoint: r.Entrypoint, User: r.User, Env: d.Env,
		Labels: d.Labels, ExposedPorts: exposed, StopSignal: r.StopSignal,
		WorkingDir: r.WorkingDir, Hostname: r.Hostname, OpenStdin: r.StdinOpen, Tty: r.TTY,
	}
	if r.Health != nil && r.Health.Disable {
		config.Healthcheck = &container.HealthConfig{Test: []string{"NONE"}}
	}
	if r.StopTimeout > 0 {
		config.StopTimeout = &r.StopTimeout
	}
	return config, nil
}

func (d Definition) dockerHostConfig() (*container.HostConfig, error) {
	r := d.Resource
	host := &container.HostConfig{
		RestartPolicy:  container.RestartPolicy{Name: RestartPolicy(r.Restart)},
		CapAdd:         r.Capabilities,
		ReadonlyRootfs: r.ReadOnly,
		LogConfig:      container.LogConfig{Type: "json-file", Config: logLimits},
		PortBindings:   network.PortMap{},
		OomScoreAdj:    d.OOMScore,
	}
	setContainerMounts(host, r)
	copyContainerOptionsToHostConfig(host, r)
	for _, p := range r.Ports {
		port, err := toDockerContainerPort(p)
		if err != nil {
			return nil, err
		}
		binding := network.PortBinding{HostPort: strconv.Itoa(p.Host)}
		if p.Host == 0 {
			binding.HostPort = strconv.Itoa(p.Container)
		}
		if p.Address != "" {
			if binding.HostIP, err = netip.ParseAddr(p.Address); err != nil {
				return nil, fmt.Errorf("parse bind address for container port %d: %w", p.Container, err)
			}
		}
		host.PortBindings[port] = append(host.PortBindings[port], binding)
	}
	if len(r.DNS) > 0 {
		servers, err := containerNameservers(r.DNS, "/etc/resolv.conf", "/run/systemd/resolve/resolv.conf")
		if err != nil {
			return nil, err
		}
		host.DNS = servers
	}
	for i, device := range r.Devices {
		if slices.Contains(r.Devices[:i], device) {
			continue // skip the duplicate: a device can be both listed in the manifest and allocated to the module
		}
		hostPath, containerPath, found := strings.Cut(device, ":")
		if !found {
			containerPath = hostPath
		}
		host.Devices = append(host.Devices, container.DeviceMapping{PathOnHost: hostPath, PathInContainer: containerPath, CgroupPermissions: "rwm"})
	}
	if r.Limits != nil {
		host.Memory = r.Limits.Memory
		host.NanoCPUs = int64(r.Limits.CPUs * 1e9)
		if r.Limits.PIDs > 0 {
			host.PidsLimit = &r.Limits.PIDs
		}
	}
	return host, nil
}

// RestartPolicy converts a resource's restart policy to the container engine's equivalent. Restarts are left
// to the engine so that they work even when mesh-host is not running.
func RestartPolicy(declared string) container.RestartPolicyMode {
	switch declared {
	case "no":
		return container.RestartPolicyDisabled
	case "on-failure":
		return container.RestartPolicyOnFailure
	}
	return container.RestartPolicyAlways
}

func toDockerContainerPort(p schema.Port) (network.Port, error) {
	protocol := network.IPProtocol(p.Protocol)
	if protocol == "" {
		protocol = network.TCP
	}
	port, ok := network.PortFrom(uint16(p.Container), protocol) //nolint:gosec // the schema limits ports to 65535
	if !ok {
		return network.Port{}, fmt.Errorf("invalid port %d/%s", p.Container, protocol)
	}
	return port, nil
}

// BuiltIn reports whether network is one of the networks that every engine predefines.
func BuiltIn(network string) bool {
	return network == "host" || network == "bridge" || network == "none"
}

// ensureNetworks creates any missing declared networks and returns the engine's names for all of them.
func (e *Engine) ensureNetworks(ctx context.Context, d Definition) (first string, rest []string, err error) {
	for i, declared := range d.Resource.Networks {
		name := d.Networks[declared]
		if !BuiltIn(name) {
			if err := e.ensureNetwork(ctx, name, d.Maker); err != nil {
				return "", nil, err
			}
		}
		if i == 0 {
			first = name
		} else {
			rest = append(rest, name)
		}
	}
	return first, rest, nil
}

func (e *Engine) ensureNetwork(ctx context.Context, name string, ownerLabels map[string]string) error {
	e.networking.Lock()
	defer e.networking.Unlock()
	found, err := e.cli.NetworkInspect(ctx, name, client.NetworkInspectOptions{})
	if err != nil && strings.Contains(err.Error(), "is ambiguous") {
		return e.removeDuplicateNetworks(ctx, name, ownerLabels)
	}
	if err == nil && !matchesLabels(found.Network.Labels, ownerLabels) {
		return fmt.Errorf("network %s exists and was not created by this mesh's host; remove it, or give the node another name", name)
	}
	if err = wrapEngineError("inspect network", name, err); !errors.Is(err, ErrNotFound) {
		return err
	}
	return wrapEngineError("create network", name, e.createNetwork(ctx, name, ownerLabels))
}

// removeDuplicateNetworks removes all but one of the networks with the given name. Duplicates arise if
// mesh-host restarts while Docker is still creating a network, and then asks Docker to create it again.
func (e *Engine) removeDuplicateNetworks(ctx context.Context, name string, ownerLabels map[string]string) error {
	found, err := engineread.List(ctx, e.cli.NetworkList, client.NetworkListOptions{Filters: labelFilters(ownerLabels)})
	if err != nil {
		return fmt.Errorf("list networks: %w", err)
	}
	all := slices.DeleteFunc(found.Items, func(n network.Summary) bool { return n.Name != name })
	left := len(all)
	for _, duplicate := range all {
		if left <= 1 {
			break
		}
		// The engine refuses to remove a network that is in use, so only unused duplicates are removed.
		if _, err = e.cli.NetworkRemove(ctx, duplicate.ID, client.NetworkRemoveOptions{}); err == nil {
			left--
		}
	}
	if left > 1 {
		return wrapEngineError("remove duplicate network", name, err)
	}
	return nil
}

// RemoveNetworks removes the networks that have all of the given labels, except those in keepNames. It
// returns the removed networks' names.
func (e *Engine) RemoveNetworks(ctx context.Context, labels map[string]string, keepNames map[string]bool) (removed []string, err error) {
	networks, err := e.listNetworksExcept(ctx, labels, keepNames)
	if err != nil {
		return nil, err
	}
	return e.removeNetworks(ctx, networks)
}

// PruneNetworks is like [Engine.RemoveNetworks], but also retains the networks of the containers that have the labels.
// Docker itself protects only those of running containers.
func (e *Engine) PruneNetworks(ctx context.Context, labels map[string]string, keepNames map[string]bool) (removed []string, err error) {
	networks, err := e.listNetworksExcept(ctx, labels, keepNames)
	if err != nil {
		return nil, err
	}
	if len(networks) == 0 {
		return nil, nil
	}
	e.attaching.Lock()
	defer e.attaching.Unlock()
	containers, err := e.List(ctx, labels)
	if err != nil {
		return nil, err
	}
	return e.removeNetworks(ctx, slices.DeleteFunc(networks, func(n network.Summary) bool {
		return slices.ContainsFunc(containers, func(c Container) bool { return slices.Contains(c.Networks, n.Name) })
	}))
}

func (e *Engine) listNetworksExcept(ctx context.Context, labels map[string]string, names map[string]bool) ([]network.Summary, error) {
	found, err := engineread.List(ctx, e.cli.NetworkList, client.NetworkListOptions{Filters: labelFilters(labels)})
	if err != nil {
		return nil, fmt.Errorf("list networks: %w", err)
	}
	return slices.DeleteFunc(found.Items, func(n network.Summary) bool { return names[n.Name] || !matchesLabels(n.Labels, labels) }), nil
}

// removeNetworks continues after a failure, because a container of another program may be using one of the networks.
func (e *Engine) removeNetworks(ctx context.Context, networks []network.Summary) (removed []string, err error) {
	for _, n := range networks {
		if _, failure := e.cli.NetworkRemove(ctx, n.ID, client.NetworkRemoveOptions{}); failure != nil {
			err = errors.Join(err, wrapEngineError("remove network", n.Name, failure))
		} else {
			removed = append(removed, n.Name)
		}
	}
	return removed, err
}

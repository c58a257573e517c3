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

	"github.com/mesh-control/mesh/schema"
)

// Definition is a container to be made: the declared resource with every path, volume and image
// already turned into what this machine calls it.
type Definition struct {
	Name     string
	Image    string // reference the engine pulled
	Resource schema.Resource
	Env      []string // of env-files and env, in order
	Labels   map[string]string
	Maker    map[string]string // those of the labels that say whose it is; networks have them too
	Networks map[string]string // declared name to the engine's
	// NoModuleAlias omits the module's name from the container's names on its networks.
	NoModuleAlias bool
}

// The engine keeps this much of what a container prints, so that no log fills a disk.
var logLimits = map[string]string{"max-size": "10m", "max-file": "3"}

// Create makes a container without starting it.
func (e *Engine) Create(ctx context.Context, d Definition) (string, error) {
	config, err := d.config()
	if err != nil {
		return "", fmt.Errorf("create container %s: %w", d.Name, err)
	}
	host, err := d.host()
	if err != nil {
		return "", fmt.Errorf("create container %s: %w", d.Name, err)
	}
	first, rest, err := e.networks(ctx, d)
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
		if BuiltIn(name) { // it knows no names
			return &network.EndpointSettings{}
		}
		return &network.EndpointSettings{Aliases: d.aliases()}
	}
	if first != "" && first != "host" && first != "none" {
		options.NetworkingConfig = &network.NetworkingConfig{
			EndpointsConfig: map[string]*network.EndpointSettings{first: endpoint(first)},
		}
	}
	created, err := e.cli.ContainerCreate(ctx, options)
	if err != nil {
		return "", failed("create container", d.Name, err)
	}
	for _, name := range rest {
		_, err := e.cli.NetworkConnect(ctx, name, client.NetworkConnectOptions{Container: created.ID, EndpointConfig: endpoint(name)})
		if err != nil {
			return "", errors.Join(failed("connect to network", name, err), e.Remove(ctx, created.ID))
		}
	}
	return created.ID, nil
}

func (d Definition) aliases() []string {
	names := append([]string{d.Labels[LabelID]}, d.Resource.Aliases...)
	if !d.NoModuleAlias {
		names = append(names, d.Labels[LabelModule])
	}
	return names
}

func (d Definition) config() (*container.Config, error) {
	r := d.Resource
	exposed := network.PortSet{}
	for _, p := range r.Ports {
		port, err := enginePort(p)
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

func (d Definition) host() (*container.HostConfig, error) {
	r := d.Resource
	host := &container.HostConfig{
		RestartPolicy:  container.RestartPolicy{Name: RestartPolicy(r.Restart)},
		CapAdd:         r.Capabilities,
		ReadonlyRootfs: r.ReadOnly,
		LogConfig:      container.LogConfig{Type: "json-file", Config: logLimits},
		PortBindings:   network.PortMap{},
	}
	setMounts(host, r)
	setOptions(host, r)
	for _, p := range r.Ports {
		port, err := enginePort(p)
		if err != nil {
			return nil, err
		}
		binding := network.PortBinding{HostPort: strconv.Itoa(p.Host)}
		if p.Host == 0 {
			binding.HostPort = strconv.Itoa(p.Container)
		}
		if p.Address != "" {
			if binding.HostIP, err = netip.ParseAddr(p.Address); err != nil {
				return nil, fmt.Errorf("port %d: %w", p.Container, err)
			}
		}
		host.PortBindings[port] = append(host.PortBindings[port], binding)
	}
	if len(r.DNS) > 0 {
		servers, err := nameservers(r.DNS, "/etc/resolv.conf", "/run/systemd/resolve/resolv.conf")
		if err != nil {
			return nil, err
		}
		host.DNS = servers
	}
	for i, device := range r.Devices {
		if slices.Contains(r.Devices[:i], device) {
			continue // its module names one that it was given as well
		}
		on, in, found := strings.Cut(device, ":")
		if !found {
			in = on
		}
		host.Devices = append(host.Devices, container.DeviceMapping{PathOnHost: on, PathInContainer: in, CgroupPermissions: "rwm"})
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

// RestartPolicy is the engine's word for a declared policy. The engine does the restarting,
// so that containers outlive the host.
func RestartPolicy(declared string) container.RestartPolicyMode {
	switch declared {
	case "no":
		return container.RestartPolicyDisabled
	case "on-failure":
		return container.RestartPolicyOnFailure
	}
	return container.RestartPolicyAlways
}

func enginePort(p schema.Port) (network.Port, error) {
	protocol := network.IPProtocol(p.Protocol)
	if protocol == "" {
		protocol = network.TCP
	}
	port, ok := network.PortFrom(uint16(p.Container), protocol) //nolint:gosec // the schema bounds it
	if !ok {
		return network.Port{}, fmt.Errorf("port %d/%s is none", p.Container, protocol)
	}
	return port, nil
}

// BuiltIn says that a network is one that every engine has.
func BuiltIn(network string) bool {
	return network == "host" || network == "bridge" || network == "none"
}

// networks makes the declared networks that are missing and gives their names in the engine.
func (e *Engine) networks(ctx context.Context, d Definition) (first string, rest []string, err error) {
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

func (e *Engine) ensureNetwork(ctx context.Context, name string, maker map[string]string) error {
	e.networking.Lock()
	defer e.networking.Unlock()
	found, err := e.cli.NetworkInspect(ctx, name, client.NetworkInspectOptions{})
	if err != nil && strings.Contains(err.Error(), "is ambiguous") {
		return e.singleNetwork(ctx, name, maker)
	}
	if err == nil && !carries(found.Network.Labels, maker) {
		return fmt.Errorf("network %s has the name and was not made by this mesh's host; remove it, or give the node another name", name)
	}
	if err = failed("inspect network", name, err); !errors.Is(err, ErrNotFound) {
		return err
	}
	_, err = e.cli.NetworkCreate(ctx, name, client.NetworkCreateOptions{Driver: "bridge", Labels: maker})
	return failed("create network", name, err)
}

// singleNetwork leaves one of several networks of a name. Docker makes a second one for a host that begins
// again while the first is still being made.
func (e *Engine) singleNetwork(ctx context.Context, name string, maker map[string]string) error {
	found, err := e.cli.NetworkList(ctx, client.NetworkListOptions{Filters: filters(maker)})
	if err != nil {
		return fmt.Errorf("list networks: %w", err)
	}
	all := slices.DeleteFunc(found.Items, func(n network.Summary) bool { return n.Name != name })
	left := len(all)
	for _, one := range all {
		if left <= 1 {
			break
		}
		if _, err = e.cli.NetworkRemove(ctx, one.ID, client.NetworkRemoveOptions{}); err == nil { // else a container uses it
			left--
		}
	}
	if left > 1 {
		return failed("remove one of the networks", name, err)
	}
	return nil
}

// RemoveNetworks removes the networks that carry all of the labels but those to keep, and says which.
func (e *Engine) RemoveNetworks(ctx context.Context, labels map[string]string, keep map[string]bool) (removed []string, err error) {
	found, err := e.cli.NetworkList(ctx, client.NetworkListOptions{Filters: filters(labels)})
	if err != nil {
		return nil, fmt.Errorf("list networks: %w", err)
	}
	for _, item := range found.Items {
		if keep[item.Name] || !carries(item.Labels, labels) {
			continue
		}
		if _, err := e.cli.NetworkRemove(ctx, item.ID, client.NetworkRemoveOptions{}); err != nil {
			return removed, failed("remove network", item.Name, err)
		}
		removed = append(removed, item.Name)
	}
	return removed, nil
}

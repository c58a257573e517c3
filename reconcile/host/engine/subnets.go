package engine

import (
	"context"
	"errors"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/client"

	"github.com/mesh-control/mesh/internal/engineread"
)

const (
	// wholeRanges is how many of a host's networks get a whole range. Docker has about 30, of which the first 14 are the largest.
	wholeRanges = 8
	subnetBits  = 24
	// labelRange holds the range that a network's subnet is a part of.
	labelRange = "mesh.range"
)

// InternalNetworkPrefix starts the engine's name of each internal network. It sorts after the names of the other networks, so
// a container's first network and address are internal only if all of them are.
const InternalNetworkPrefix = "mesh_internal."

func isInternal(network string) bool { return strings.HasPrefix(network, InternalNetworkPrefix) }

// IsBridged reports whether the container has a bridge network that leads to other machines.
func (c Container) IsBridged() bool {
	return slices.ContainsFunc(c.Networks, func(name string) bool { return name != "host" && name != "none" && !isInternal(name) })
}

// createNetwork creates a bridge network. Beyond the first few, networks share a range. The engine still chooses that range, because
// it knows the machine's routes and the operator's address pools.
func (e *Engine) createNetwork(ctx context.Context, name string, ownerLabels map[string]string) error {
	if isInternal(name) && e.IsPodman(ctx) { // health checks and routes would reach whatever else has the container's address
		return errors.New(`internal networks need Docker, because the node cannot reach their containers under Podman; ` +
			`use another node, or remove "internal" from the network`)
	}
	all, err := engineread.List(ctx, e.cli.NetworkList, client.NetworkListOptions{})
	if err != nil {
		return err
	}
	var used, shared []netip.Prefix
	own := 0
	for _, n := range all.Items {
		for _, config := range n.IPAM.Config {
			used = append(used, config.Subnet)
		}
		if !matchesLabels(n.Labels, ownerLabels) {
			continue
		}
		own++
		if whole, err := netip.ParsePrefix(n.Labels[labelRange]); err == nil && !slices.Contains(shared, whole) {
			shared = append(shared, whole)
		}
	}
	for _, whole := range shared {
		if e.createInRange(ctx, name, ownerLabels, whole, used) {
			return nil
		}
	}
	anywhere := client.NetworkCreateOptions{Driver: "bridge", Labels: ownerLabels, Internal: isInternal(name)}
	created, err := e.cli.NetworkCreate(ctx, name, anywhere)
	if err != nil {
		return err
	}
	if own < wholeRanges {
		return nil
	}
	found, err := e.cli.NetworkInspect(ctx, created.ID, client.NetworkInspectOptions{})
	if err != nil {
		return err
	}
	chosen := found.Network.IPAM.Config
	if len(chosen) != 1 || chosen[0].Subnet.Bits() >= subnetBits { // as with Podman
		return nil
	}
	if _, err := e.cli.NetworkRemove(ctx, created.ID, client.NetworkRemoveOptions{}); err != nil {
		return err
	}
	if !e.createInRange(ctx, name, ownerLabels, chosen[0].Subnet, nil) {
		_, err = e.cli.NetworkCreate(ctx, name, anywhere)
	}
	return err
}

// createInRange reports whether it has created the network. Another client of the engine may take the subnet first.
func (e *Engine) createInRange(ctx context.Context, name string, ownerLabels map[string]string, whole netip.Prefix, used []netip.Prefix) bool {
	subnet, found := freeSubnet(whole, used)
	if !found {
		return false
	}
	labels := map[string]string{labelRange: whole.String()}
	maps.Copy(labels, ownerLabels)
	_, err := e.cli.NetworkCreate(ctx, name, client.NetworkCreateOptions{
		Driver: "bridge", Labels: labels, Internal: isInternal(name),
		IPAM: &network.IPAM{Config: []network.IPAMConfig{{Subnet: subnet, Gateway: subnet.Addr().Next()}}},
	})
	return err == nil
}

func freeSubnet(whole netip.Prefix, used []netip.Prefix) (netip.Prefix, bool) {
	for first := whole.Masked().Addr(); first.Is4() && whole.Contains(first); {
		if subnet := netip.PrefixFrom(first, subnetBits); !slices.ContainsFunc(used, subnet.Overlaps) {
			return subnet, true
		}
		last := first.As4()
		last[3] = 255
		first = netip.AddrFrom4(last).Next()
	}
	return netip.Prefix{}, false
}

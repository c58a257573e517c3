package relay

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// Policy decides which destinations builds can reach. It refuses this machine, its containers, link-local
// addresses and the mesh's private network, and allows the rest.
type Policy struct {
	// Allow lists destinations to permit even if Deny or the built-in restrictions would refuse them.
	Allow []Rule
	// Deny returns further destinations to refuse. It is called for each connection, and may be nil.
	Deny func() ([]Rule, error)

	resolver *net.Resolver // nil uses the default resolver
}

// privateNetwork is the default range of the mesh's WireGuard addresses. Policy.Deny lists any other range.
var privateNetwork = netip.MustParsePrefix("100.80.0.0/12")

// metadataNetworks contain the IPv6 metadata services of AWS and Google Cloud, which are not link-local.
var metadataNetworks = []netip.Prefix{netip.MustParsePrefix("fd00:ec2::/32"), netip.MustParsePrefix("fd20:ce::254/128")}

// nat64Network contains IPv4 addresses, in the last four bytes, for machines that have only IPv6.
var nat64Network = netip.MustParsePrefix("64:ff9b::/96")

// refusalError reports that the rules forbid a destination. Any other error means that the check itself failed.
type refusalError string

func (e refusalError) Error() string { return string(e) }

// AddressRefused identifies the error to callers that do not import this package.
func (refusalError) AddressRefused() {}

// CheckAddress returns an error unless a build may connect to the address and send any request. It is for
// connections that do not pass through a [Relay]. Only a refusal by the rules has the method AddressRefused.
func (p Policy) CheckAddress(ctx context.Context, to netip.AddrPort) error {
	to = netip.AddrPortFrom(to.Addr().Unmap().WithZone(""), to.Port()) // no prefix contains an address with a zone
	paths, err := p.checkDestination(ctx, to)
	if len(paths) == 0 {
		return err
	}
	if err = p.rejectRestrictedDestination(ctx, to); err != nil {
		return fmt.Errorf("%w; only its Go module proxy is allowed", err)
	}
	return nil
}

// checkDestination returns an error if builds may not connect to the address. If allowedURLPaths is not
// empty, access is limited to HTTP downloads from those paths.
func (p Policy) checkDestination(ctx context.Context, to netip.AddrPort) (allowedURLPaths []string, err error) {
	refusal := p.rejectRestrictedDestination(ctx, to)
	if refusal == nil {
		return nil, nil
	}
	var lookupErr error
	for _, rule := range p.Allow {
		allowed, err := rule.matches(ctx, p.resolver, to)
		if !allowed {
			lookupErr = cmp.Or(lookupErr, err)
			continue
		}
		if rule.path == "" {
			return nil, nil
		}
		allowedURLPaths, refusal = append(allowedURLPaths, rule.path), nil
	}
	if refusal != nil && lookupErr != nil { // the name might have allowed the destination, so do not wrap the refusal
		return nil, fmt.Errorf("%s, and the allow list cannot be checked: %w", refusal.Error(), lookupErr)
	}
	return allowedURLPaths, refusal
}

func (p Policy) rejectRestrictedDestination(ctx context.Context, to netip.AddrPort) error {
	if err := p.rejectListedDestination(ctx, to); err != nil {
		return err
	}
	return rejectLocalDestination(to.Addr())
}

// rejectListedDestination applies the restrictions that do not depend on this machine's routes.
func (p Policy) rejectListedDestination(ctx context.Context, to netip.AddrPort) error {
	switch address := to.Addr(); {
	case !address.IsGlobalUnicast():
		return refusalError("destination is a loopback, link-local or multicast address")
	case privateNetwork.Contains(address):
		return refusalError("destination is in the mesh's private network")
	case slices.ContainsFunc(metadataNetworks, func(n netip.Prefix) bool { return n.Contains(address) }):
		return refusalError("destination is a cloud metadata service")
	case nat64Network.Contains(address):
		translated := netip.AddrFrom4([4]byte(address.AsSlice()[12:]))
		if err := p.rejectListedDestination(ctx, netip.AddrPortFrom(translated, to.Port())); err != nil {
			return err
		}
	}
	return p.checkDenyList(ctx, to)
}

// checkDenyList returns an error if the destination is on the deny list. It also fails if the list cannot be
// read, or if a host name on the list cannot be resolved.
func (p Policy) checkDenyList(ctx context.Context, to netip.AddrPort) error {
	if p.Deny == nil {
		return nil
	}
	rules, err := p.Deny()
	if err != nil {
		return err
	}
	for _, rule := range rules {
		denied, err := rule.matches(ctx, p.resolver, to)
		if err != nil {
			return fmt.Errorf("check destination against the deny list: %w", err)
		}
		if denied {
			return refusalError("destination is a node of the mesh or on the deny list")
		}
	}
	return nil
}

// loopbackServers lists the allowed servers on this machine's loopback interface.
func (p Policy) loopbackServers() []netip.AddrPort {
	var servers []netip.AddrPort
	for _, rule := range p.Allow {
		server := netip.AddrPortFrom(rule.network.Addr(), rule.port)
		if server.Addr().Is4() && server.Addr().IsLoopback() && rule.port != 0 && !slices.Contains(servers, server) {
			servers = append(servers, server)
		}
	}
	return servers
}

// rejectLocalDestination returns an error if address belongs to this machine or to one of its containers. It
// queries the kernel's routing table on every call, because addresses and container networks change.
func rejectLocalDestination(address netip.Addr) error {
	routes, err := netlink.RouteGet(address.AsSlice())
	if err != nil {
		return fmt.Errorf("find route to destination: %w", err)
	}
	for _, route := range routes {
		if route.Type != unix.RTN_UNICAST {
			return refusalError("destination is an address of the builder's machine")
		}
		if route.Gw != nil {
			continue
		}
		internal, err := isContainerBridge(route.LinkIndex)
		if err != nil {
			return fmt.Errorf("check whether the route to the destination uses a container bridge: %w", err)
		}
		if internal {
			return refusalError("destination is a container on the builder's machine")
		}
	}
	return nil
}

// isContainerBridge reports whether the network interface is a bridge that connects only containers: every
// interface attached to it is a veth device.
func isContainerBridge(index int) (bool, error) {
	link, err := netlink.LinkByIndex(index)
	if err != nil || link.Type() != "bridge" {
		return false, err
	}
	links, err := netlink.LinkList()
	if err != nil && !errors.Is(err, netlink.ErrDumpInterrupted) {
		return false, err
	}
	return !slices.ContainsFunc(links, func(l netlink.Link) bool { return l.Attrs().MasterIndex == index && l.Type() != "veth" }), nil
}

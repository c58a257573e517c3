package netfilter

import (
	"fmt"
	"net"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"

	"github.com/mesh-control/mesh/internal/network/firewall"
)

// Interfaces describes how this machine is connected. The lists are sorted.
type Interfaces struct {
	Outer          []netip.Addr // from which it can connect to other machines
	Inner          []netip.Addr // on the engines' bridges
	ForeignBridges []string     // see [firewall.Guard]
}

// IsLocalOnly reports whether an address is meant only for this machine and its containers.
func (i Interfaces) IsLocalOnly(address netip.Addr) bool {
	return address.IsLoopback() || slices.Contains(i.Inner, address)
}

// ReadInterfaces does not require root.
func ReadInterfaces() (found Interfaces, _ error) {
	links, err := net.Interfaces()
	if err != nil {
		return found, fmt.Errorf("list network interfaces: %w", err)
	}
	addresses, err := netlink.AddrList(nil, netlink.FAMILY_ALL)
	if err != nil {
		return found, fmt.Errorf("list IP addresses: %w", err)
	}
	names := map[int]string{}
	for _, link := range links {
		if names[link.Index] = link.Name; isForeignBridge(link.Name) {
			found.ForeignBridges = append(found.ForeignBridges, link.Name)
		}
	}
	for _, each := range addresses {
		address, _ := netip.AddrFromSlice(each.IP)
		switch name := names[each.LinkIndex]; {
		case name == "", name == "lo", !address.IsGlobalUnicast(): // lo can retain an address that the machine has lost
		case firewall.BridgeName.MatchString(name):
			found.Inner = append(found.Inner, address.Unmap())
		default:
			found.Outer = append(found.Outer, address.Unmap())
		}
	}
	slices.SortFunc(found.Outer, netip.Addr.Compare)
	slices.SortFunc(found.Inner, netip.Addr.Compare)
	slices.Sort(found.ForeignBridges)
	return found, nil
}

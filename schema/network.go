package schema

import (
	"fmt"
	"net/netip"
	"slices"
)

// InventoryNetworks is the key in [Report.Inventory] for the node's list of [InterfaceAddress].
const InventoryNetworks = "networks"

// InterfaceAddress is an IPv4 address of one of a node's network interfaces.
type InterfaceAddress struct {
	Interface string       `json:"interface"`
	Address   netip.Prefix `json:"address"` // with the length of its network, such as 10.0.0.5/24
}

// DefaultPrivateRange is the range of the private network's addresses, unless an operator has chosen another.
const DefaultPrivateRange = "100.80.0.0/12"

// maxPrivateRangeBits leaves room for 65,534 nodes. A removed node's address is never reused.
const maxPrivateRangeBits = 16

// unroutedRanges are the IPv4 ranges that the internet does not use: RFC 1918 and RFC 6598.
var unroutedRanges = []netip.Prefix{
	netip.MustParsePrefix("10.0.0.0/8"), netip.MustParsePrefix("172.16.0.0/12"), netip.MustParsePrefix("192.168.0.0/16"),
	netip.MustParsePrefix("100.64.0.0/10"),
}

// ParsePrivateRange parses and validates a range for the private network, such as 10.200.0.0/16.
func ParsePrivateRange(text string) (netip.Prefix, error) {
	network, err := netip.ParsePrefix(text)
	isUnrouted := func(p netip.Prefix) bool { return p.Bits() <= network.Bits() && p.Contains(network.Addr()) }
	var problem string
	switch {
	case err != nil || !network.Addr().Is4():
		problem = "use an IPv4 network, such as 10.200.0.0/16"
	case network.Bits() > maxPrivateRangeBits:
		problem = fmt.Sprintf("it is too small; use a /%d or a larger network", maxPrivateRangeBits)
	case !slices.ContainsFunc(unroutedRanges, isUnrouted):
		problem = fmt.Sprintf("it has public addresses; use a network within one of %v", unroutedRanges)
	case network != network.Masked():
		problem = "it does not start at a network address; use " + network.Masked().String()
	default:
		return network, nil
	}
	return netip.Prefix{}, fmt.Errorf("invalid private range %.50q: %s", text, problem)
}

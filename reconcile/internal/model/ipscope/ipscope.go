// Package ipscope classifies IP addresses.
package ipscope

import "net/netip"

// sharedAddressSpace is not routed on the internet. Carriers' NAT and Tailscale use it.
var sharedAddressSpace = netip.MustParsePrefix("100.64.0.0/10")

// IsPublic reports whether an address means the same machine in every network.
func IsPublic(address netip.Addr) bool {
	return address.IsGlobalUnicast() && !address.IsPrivate() && !sharedAddressSpace.Contains(address)
}

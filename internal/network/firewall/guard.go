package firewall

import (
	"fmt"
	"net/netip"
	"slices"
)

// StartClosedFile, in a host's state directory, closes the internal ports until a controller has decided. The installer creates it.
const StartClosedFile = "start-closed"

// Server is a port on which a node listens.
type Server struct {
	Address netip.Addr `json:"address,omitzero"` // the zero value means all of the machine's addresses
	Port    uint16     `json:"port"`
	UDP     bool       `json:"udp,omitempty"`
}

// Protocol returns "tcp" or "udp".
func (s Server) Protocol() string {
	if s.UDP {
		return "udp"
	}
	return "tcp"
}

// Guard specifies which machines may connect to a node's servers, besides the node and its containers.
type Guard struct {
	Servers  []Server       `json:"servers"`          // only for the admitted machines
	Public   []Server       `json:"public,omitempty"` // also for those that the machine's own firewall accepts
	Admitted []netip.Prefix `json:"admitted"`
	// ForeignBridges are named like an engine's bridge, but may lead to other machines.
	ForeignBridges []string `json:"foreignBridges,omitempty"`
}

// ParseSource parses an IP address or a network in CIDR notation.
func ParseSource(text string) (netip.Prefix, error) {
	if address, err := netip.ParseAddr(text); err == nil && address.Zone() == "" && !address.Unmap().IsUnspecified() {
		return Single(address), nil
	}
	network, err := netip.ParsePrefix(text)
	switch {
	case err != nil, network.Addr().Is4In6():
		return netip.Prefix{}, fmt.Errorf("%.60q is neither a machine's IP address nor a network such as 192.0.2.0/24", text)
	case network != network.Masked():
		return netip.Prefix{}, fmt.Errorf("%s is ambiguous: write %s for the machine, or %s for its network", text, network.Addr(), network.Masked())
	}
	return network, nil
}

// FormatSource is the inverse of [ParseSource].
func FormatSource(network netip.Prefix) string {
	if network.IsSingleIP() && !network.Addr().IsUnspecified() {
		return network.Addr().String()
	}
	return network.String()
}

// Single returns the network of one address.
func Single(address netip.Addr) netip.Prefix {
	return netip.PrefixFrom(address.Unmap(), address.Unmap().BitLen())
}

// Disjoint returns the sorted networks, without those that another contains.
func Disjoint(networks []netip.Prefix) (disjoint []netip.Prefix) {
	for _, network := range slices.SortedFunc(slices.Values(networks), netip.Prefix.Compare) {
		if network.IsValid() && (disjoint == nil || !disjoint[len(disjoint)-1].Overlaps(network)) {
			disjoint = append(disjoint, network.Masked())
		}
	}
	return disjoint
}

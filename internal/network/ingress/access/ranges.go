package access

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
)

// MaxRanges limits a list, because every ingress gets all lists in one message.
const MaxRanges = 5000

// ParseRange parses an IPv4 or IPv6 range in CIDR notation, or a single address.
func ParseRange(text string) (netip.Prefix, error) {
	prefix, err := netip.ParsePrefix(text)
	if address, addressErr := netip.ParseAddr(text); addressErr == nil && !strings.Contains(text, "%") {
		prefix = netip.PrefixFrom(address, address.BitLen())
	} else if err != nil {
		return netip.Prefix{}, fmt.Errorf("%.60q is not an address or a range; write it like 192.0.2.7, 192.0.2.0/24 or 2001:db8::/32", text)
	}
	switch {
	case prefix.Addr().Is4In6():
		return netip.Prefix{}, fmt.Errorf("%q is an IPv4 address in IPv6 form; write it like %s", text, prefix.Addr().Unmap())
	case prefix != prefix.Masked():
		return netip.Prefix{}, fmt.Errorf("%q is not the start of its range; write %s for the range, or %s for one address", text, prefix.Masked(), prefix.Addr())
	}
	return prefix, nil
}

// Ranges is a set of addresses. Its ranges are sorted and do not overlap.
type Ranges []netip.Prefix

// ParseRanges returns the union of a list's ranges.
func ParseRanges(list []string) (Ranges, error) {
	all := make([]netip.Prefix, len(list))
	for i, text := range list {
		prefix, err := ParseRange(text)
		if err != nil {
			return nil, err
		}
		all[i] = prefix
	}
	slices.SortFunc(all, func(a, b netip.Prefix) int {
		if a.Addr() == b.Addr() {
			return a.Bits() - b.Bits()
		}
		return a.Addr().Compare(b.Addr())
	})
	var outermost Ranges // two ranges are either disjoint or nested
	for _, prefix := range all {
		if len(outermost) == 0 || !outermost[len(outermost)-1].Contains(prefix.Addr()) {
			outermost = append(outermost, prefix)
		}
	}
	return outermost, nil
}

// Contains reports whether the set has an address. It never has the zero address.
func (r Ranges) Contains(address netip.Addr) bool {
	i, isStart := slices.BinarySearchFunc(r, address, func(prefix netip.Prefix, address netip.Addr) int { return prefix.Addr().Compare(address) })
	return isStart || (i > 0 && r[i-1].Contains(address))
}

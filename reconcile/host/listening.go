package host

import (
	"fmt"
	"net/netip"
	"slices"
)

// embeddedDNS is where Docker's resolver listens inside each container.
var embeddedDNS = netip.AddrFrom4([4]byte{127, 0, 0, 11})

// explainListening says why the ingress cannot reach a container that listens on the given addresses, or returns "".
// otherPort is set if a route to that port would reach it.
func explainListening(addresses []netip.AddrPort, routed []int) (cause string, otherPort int) {
	var reachable, loopback []int
	for _, address := range addresses {
		if !address.Addr().IsLoopback() {
			reachable = append(reachable, int(address.Port()))
		} else if address.Addr() != embeddedDNS {
			loopback = append(loopback, int(address.Port()))
		}
	}
	others := slices.DeleteFunc(slices.Clone(reachable), func(port int) bool { return slices.Contains(routed, port) })
	for _, port := range routed {
		switch {
		case slices.Contains(reachable, port):
		case slices.Contains(loopback, port):
			return fmt.Sprintf("it listens on port %d of loopback only, and must listen on 0.0.0.0", port), 0
		case len(others) > 0:
			return fmt.Sprintf("it listens on port %d, but its route has port %d", slices.Min(others), port), slices.Min(others)
		case len(loopback) > 0:
			return fmt.Sprintf("it listens on port %d of loopback only, and must listen on 0.0.0.0:%d", slices.Min(loopback), port), 0
		}
	}
	return "", 0
}

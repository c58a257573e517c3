package host

import (
	"fmt"
	"net/netip"
	"slices"
	"strconv"

	"github.com/mesh-control/mesh/internal/shortlist"
)

// embeddedDNS is where Docker's resolver listens inside each container.
var embeddedDNS = netip.AddrFrom4([4]byte{127, 0, 0, 11})

// maxListedPorts limits a message about a container that shares the node's network.
const maxListedPorts = 8

// explainListening says why the wanted ports of a container that listens on the given addresses cannot be reached, or returns "".
// otherPort is set if a route to that port would reach it.
func explainListening(addresses []netip.AddrPort, wanted []int) (cause string, otherPort int) {
	var reachable, loopback []int
	for _, address := range addresses {
		if !address.Addr().IsLoopback() {
			reachable = append(reachable, int(address.Port()))
		} else if address.Addr() != embeddedDNS {
			loopback = append(loopback, int(address.Port()))
		}
	}
	others := slices.DeleteFunc(slices.Clone(reachable), func(port int) bool { return slices.Contains(wanted, port) })
	for _, port := range wanted {
		switch {
		case slices.Contains(reachable, port):
		case slices.Contains(loopback, port):
			return fmt.Sprintf("it listens on port %d of loopback only, and must listen on 0.0.0.0", port), 0
		case len(others) > 0:
			return fmt.Sprintf("it listens on %s, but not on port %d", describePorts(reachable), port), slices.Min(others)
		case len(loopback) > 0:
			return fmt.Sprintf("it listens on %s of loopback only, and must listen on 0.0.0.0:%d", describePorts(loopback), port), 0
		}
	}
	return "", 0
}

// describePorts names each port once, although it may have a socket for IPv4 and one for IPv6.
func describePorts(ports []int) string {
	var numbers []string
	for _, port := range slices.Compact(slices.Sorted(slices.Values(ports))) {
		numbers = append(numbers, strconv.Itoa(port))
	}
	if len(numbers) == 1 {
		return "port " + numbers[0]
	}
	return "ports " + shortlist.Join(numbers, ", ", maxListedPorts)
}

// containerPorts returns the ports on which a container must listen to pass the check.
func (c *healthCheck) containerPorts() []int {
	ports := routePorts(c.routes)
	if c.Path != "" && c.Port != 0 && !slices.Contains(ports, c.Port) {
		ports = append(ports, c.Port)
	}
	return ports
}

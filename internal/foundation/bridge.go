package foundation

import "net"

// bridges are the names of Docker's and Podman's default bridge interfaces.
var bridges = []string{"docker0", "podman0", "cni-podman0"}

// BridgeAddress returns this machine's IPv4 address on the container engine's bridge, or false if there is no
// bridge. The address is reachable both from containers and from the machine. It is read from the network
// interface, because the engine reports a new bridge's gateway only after a restart.
func BridgeAddress() (string, bool) {
	for _, name := range bridges {
		bridge, err := net.InterfaceByName(name)
		if err != nil {
			continue
		}
		addresses, err := bridge.Addrs()
		if err != nil {
			continue
		}
		for _, address := range addresses {
			if network, ok := address.(*net.IPNet); ok && network.IP.To4() != nil {
				return network.IP.String(), true
			}
		}
	}
	return "", false
}

package foundation

import "net"

// bridges are the names of Docker's and Podman's default bridge interfaces.
var bridges = []string{"docker0", "podman0", "cni-podman0"}

// BridgeAddress returns this machine's IPv4 address on the container engine's bridge network, or false if
// there is no bridge. Both containers and local processes can reach the address.
//
// It reads the network interface directly, because the engine does not report a new bridge's address until
// the engine restarts.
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

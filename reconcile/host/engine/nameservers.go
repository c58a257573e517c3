package engine

import (
	"fmt"
	"net/netip"
	"os"
	"slices"
	"strings"
)

// containerNameservers returns the declared name servers, followed by the machine's own. The latter keep
// external names resolving if the mesh's resolver is down.
//
// files lists resolv.conf files to try in order. The first one with a non-loopback server is used, because
// containers cannot reach the machine's loopback interface.
func containerNameservers(declared []string, files ...string) ([]netip.Addr, error) {
	var servers []netip.Addr
	for _, text := range declared {
		server, err := netip.ParseAddr(text)
		if err != nil {
			return nil, fmt.Errorf("parse the container's dns address: %w", err)
		}
		servers = append(servers, server)
	}
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			continue
		}
		found := false
		for line := range strings.Lines(string(text)) {
			words := strings.Fields(line)
			if len(words) < 2 || words[0] != "nameserver" {
				continue
			}
			server, err := netip.ParseAddr(words[1])
			if err != nil || server.IsLoopback() {
				continue
			}
			if found = true; !slices.Contains(servers, server) {
				servers = append(servers, server)
			}
		}
		if found {
			break
		}
	}
	return servers, nil
}

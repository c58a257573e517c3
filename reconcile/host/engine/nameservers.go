package engine

import (
	"fmt"
	"net/netip"
	"os"
	"slices"
	"strings"
)

// containerNameservers returns the declared name servers followed by the machine's own, so that external
// names still resolve if the mesh's resolver is down. It reads the machine's servers from the first of the
// given resolv.conf files that lists a non-loopback server, since containers cannot reach the machine's
// loopback interface.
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

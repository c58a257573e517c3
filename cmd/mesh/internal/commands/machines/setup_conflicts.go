package machines

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/server"
)

const proxyRecipe = "docs/getting-started/setup.md#share-a-server-with-nginx"

// ingressSettings returns the ingress's present settings, with those that the setup needs.
func (s *ServerSetup) ingressSettings(present map[string]string) map[string]string {
	settings := map[string]string{}
	maps.Copy(settings, present)
	settings["pass-controller"] = "true"
	if !s.behindProxy || present["public-port"] == "443" { // keep the owner's later changes
		return settings
	}
	maps.Copy(settings, map[string]string{"http-port": "7480", "https-port": "7483", "public-port": "443"})
	for _, list := range []string{"trusted-proxies", "proxy-protocol"} {
		settings[list] = strings.TrimPrefix(settings[list]+",127.0.0.1", ",")
	}
	return settings
}

// ingressConflicts returns the other programs that have the ports of an ingress with these settings.
func ingressConflicts(machine server.State, settings map[string]string) (conflicts []server.Conflict) {
	for _, port := range []string{cmp.Or(settings["http-port"], "80"), cmp.Or(settings["https-port"], "443")} {
		l, taken := machine.ListenerOn(settings["listen-address"], port)
		if !taken || (machine.Installed && strings.HasPrefix(l.Program, "mesh-")) {
			continue
		}
		remedy := "move " + l.Program + " from port " + port + " to another"
		if port == "80" || port == "443" {
			remedy = "stop " + l.Program + "; or keep it, add --behind-proxy, and have it forward as in " + proxyRecipe
		}
		conflicts = append(conflicts, server.Conflict{Problem: fmt.Sprintf("%s listens on %s, and the ingress needs that port", l.Program, l.Address), Remedy: remedy})
	}
	return conflicts
}

// refuseConflicts prints all conflicts, and returns an error with their remedies. It returns nil if there are none.
func (s *ServerSetup) refuseConflicts(message string, conflicts []server.Conflict) error {
	if len(conflicts) == 0 {
		return nil
	}
	var remedies []string
	for _, c := range conflicts {
		fmt.Fprintln(s.Stderr, " ", c.Problem)
		remedies = append(remedies, c.Remedy)
	}
	return &cli.ExitError{Code: cli.ExitFailed, Message: message, Hints: slices.Compact(remedies)}
}

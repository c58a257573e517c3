package main

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strconv"

	"github.com/mesh-control/mesh/schema"
)

// nodePortPattern captures the port of an address or URL that refers to the node itself.
var nodePortPattern = regexp.MustCompile(`^(?:https?://)?(?:\$\{node\.address\}|127\.0\.0\.1|localhost):(\d+)(?:[/?]|$)`)

// healthPortWarnings reports health checks that connect to a node port which their container does not
// publish. Such a check passes whenever another application listens on that port.
func healthPortWarnings(resources []schema.Resource) []string {
	var warnings []string
	for _, r := range resources {
		if r.Health == nil || len(r.Ports) == 0 || slices.ContainsFunc(r.Ports, func(p schema.Port) bool { return p.HostSetting != "" }) {
			continue
		}
		match := nodePortPattern.FindStringSubmatch(cmp.Or(r.Health.TCP, r.Health.HTTP))
		if match == nil || slices.ContainsFunc(r.Ports, func(p schema.Port) bool { return strconv.Itoa(p.Published().Host) == match[1] }) {
			continue
		}
		warnings = append(warnings, fmt.Sprintf(
			`container %s: the health check connects to port %s of the node, which this container does not publish; use port %d, or "health.path"`,
			r.ID, match[1], r.Ports[0].Published().Host))
	}
	return warnings
}

package project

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

// nodePortWarnings reports health checks and claims for a node port that is not published. Such a check fails, or tests
// another application. Such a claim holds back other modules for no reason.
func nodePortWarnings(module *schema.Module) []string {
	var warnings []string
	moduleMayUse := func(port int) bool {
		return slices.ContainsFunc(module.Resources, func(r schema.Resource) bool { return mayUseNodePort(r, port) })
	}
	for _, r := range module.Resources {
		if r.Health == nil {
			continue
		}
		match := nodePortPattern.FindStringSubmatch(cmp.Or(r.Health.TCP, r.Health.HTTP))
		if match == nil {
			continue
		}
		port, _ := strconv.Atoi(match[1])
		problem := fmt.Sprintf("container %s: the health check connects to port %d of the node, which this container does not publish", r.ID, port)
		switch {
		case len(r.Ports) > 0 && !mayUseNodePort(r, port):
			warnings = append(warnings, fmt.Sprintf(`%s; use port %d, or "health.path"`, problem, r.Ports[0].Published().Host))
		case !moduleMayUse(port): // a container without ports may be reached through another
			warnings = append(warnings, problem+`; check the container itself, with "health": {"path": "/"}`)
		}
	}
	for _, claim := range module.Claims {
		if claim.Port != 0 && !moduleMayUse(claim.Port) && slices.ContainsFunc(module.Resources, schema.Resource.RunsImage) {
			warnings = append(warnings, fmt.Sprintf(
				`port %d is claimed but not published, which only holds back other modules that claim it; remove it from "claims"`, claim.Port))
		}
	}
	return warnings
}

// mayUseNodePort reports whether a resource publishes the port, or listens on ports that module.json does not show.
func mayUseNodePort(r schema.Resource, port int) bool {
	return r.Type == schema.TypeService || slices.Contains(r.Networks, "host") ||
		slices.ContainsFunc(r.Ports, func(p schema.Port) bool { return p.HostSetting != "" || p.Published().Host == port })
}

package delivery

import (
	"strings"

	"github.com/mesh-control/mesh/internal/protocol/vm"
	"github.com/mesh-control/mesh/schema"
)

// describeIgnoredSections returns a warning if a declaration sets top-level fields that no host reads, and ""
// otherwise. Hosts report such a declaration as applied, so the warning has to come from the controller.
func describeIgnoredSections(d schema.Declaration) string {
	var names []string
	if len(d.Instances) > 0 {
		names = append(names, "instances")
	}
	if len(d.Daemon) > 0 && string(d.Daemon) != "null" {
		names = append(names, "daemon")
	}
	if len(d.Host.Telemetry) > 0 {
		names = append(names, "host.telemetry")
	}
	for key := range d.Host.Access {
		if key != vm.AccessAuthorities {
			names = append(names, "host.access")
			break
		}
	}
	if len(names) == 0 {
		return ""
	}
	return "a plugin sets declaration sections that mesh-host ignores: " + strings.Join(names, ", ")
}

package isolation

import (
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/mesh-control/mesh/schema"
)

// freeProvisions are those that an environment may require without permission. Any other could be
// production's cache or the mesh's own registry, or could add a privileged dependency to the node.
var freeProvisions = []string{"postgresql"}

// maxStopTimeout is the longest "stop-timeout", in seconds, that needs no permission. The host starts no other
// module's update while it waits for a container to stop.
const maxStopTimeout = 60

// ManifestUses returns the uses that do not depend on settings or on the node.
func ManifestUses(m schema.Manifest) []Use {
	uses := fieldUses(reflect.ValueOf(m), "")
	for _, requirement := range m.Requires {
		if !slices.Contains(freeProvisions, requirement.Name) {
			uses = append(uses, ProvisionUse(requirement.Name))
		}
	}
	for _, r := range m.Resources {
		uses = append(uses, valueUses(r)...)
		if slices.ContainsFunc(r.Ports, func(p schema.Port) bool { return p.HostSetting == "" }) {
			uses = append(uses, Use{placeIn(r, "ports.host without a setting"), HostPorts})
		}
	}
	return uses
}

// ProvisionUse describes the use of a provision that is shared with production.
func ProvisionUse(name string) Use { return Use{"the provision " + name, Requires + name} }

// ExpandedUses returns the uses of a resource whose references have been expanded.
func ExpandedUses(r schema.Resource) []Use {
	uses := valueUses(r)
	if r.Health != nil && r.Health.Path != "" && !strings.HasPrefix(r.Health.Path, "/") { // it could change the URL's host
		uses = append(uses, Use{placeIn(r, "health.path without a leading slash"), HostNetwork})
	}
	return uses
}

// valueUses checks the fields in which only some values are restricted.
func valueUses(r schema.Resource) (uses []Use) {
	add := func(used bool, field, permission string) {
		if used {
			uses = append(uses, Use{placeIn(r, field), permission})
		}
	}
	add(slices.Contains(r.Networks, "host"), `networks "host"`, HostNetwork)
	// The host runs these checks, and follows redirects, from the node's network, which includes its loopback services.
	add(r.RunsImage() && r.Health != nil && r.Health.HTTP+r.Health.TCP != "", "health.http or .tcp (use health.path or .exec)", HostNetwork)
	add(r.Type == schema.TypeContainer && r.StopTimeout > maxStopTimeout, "stop-timeout above "+strconv.Itoa(maxStopTimeout), SlowStop)
	for _, option := range r.SecurityOptions {
		harmless := []string{"no-new-privileges", "no-new-privileges:true", "no-new-privileges=true"}
		add(!slices.Contains(harmless, option), "security-options", Privileged)
	}
	for _, file := range r.Files { // these are stored on the node's file system
		mode, _ := strconv.ParseUint(file.Mode, 8, 32)
		add(mode > 0o777, "files.mode above 0777", Privileged)
	}
	return uses
}

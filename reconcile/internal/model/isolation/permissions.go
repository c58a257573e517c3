package isolation

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/reconcile/api"
)

// The permissions that an operator can grant to an environment.
const (
	Services     = "services"
	HostPaths    = "host-paths"
	HostNetwork  = "host-network"
	HostPorts    = "host-ports"
	Devices      = "devices"
	Capabilities = "capabilities"
	Privileged   = "privileged" // also covers every field that this package does not know
	Labels       = "labels"
	Provides     = "provides"
	Claims       = "claims"
	SlowStop     = "slow-stop"
	Requires     = "requires:" // followed by the name of a provision
)

var (
	permissions        = []string{Services, HostPaths, HostNetwork, HostPorts, Devices, Capabilities, Privileged, Labels, Provides, Claims, SlowStop}
	requiresPermission = regexp.MustCompile(`^` + Requires + `[a-z][a-z0-9-]{0,62}$`)
)

// CheckPermission returns an error unless name is a permission.
func CheckPermission(name string) error {
	if slices.Contains(permissions, name) || requiresPermission.MatchString(name) {
		return nil
	}
	return fmt.Errorf("unknown permission %q: use %s or %sPROVISION", name, strings.Join(permissions, ", "), Requires)
}

// GivesRoot reports whether a module with the permission can be assumed to get root on its node.
func GivesRoot(permission string) bool {
	return slices.Contains([]string{Services, HostPaths, HostNetwork, HostPorts, Devices, Capabilities, Privileged}, permission)
}

// Use is a place in a module that needs a permission.
type Use struct{ Place, Permission string }

// Refusal explains which of the uses the environment has no permission for. The message is empty if it may
// have them all.
func Refusal(environment api.Environment, uses []Use) (message, remedy string) {
	var places, missing []string
	for _, use := range uses {
		if !slices.Contains(environment.Allow, use.Permission) {
			places, missing = append(places, use.Place), append(missing, use.Permission)
		}
	}
	if len(places) == 0 {
		return "", ""
	}
	slices.Sort(places)
	slices.Sort(missing)
	name := environment.Name
	if environment.Preview {
		name = api.Previews
	}
	return fmt.Sprintf("environment %s may not use %s", environment.Name, strings.Join(slices.Compact(places), ", ")),
		fmt.Sprintf("change module.json or, if you trust everyone who can push to the branch, run mesh env allow %s %s",
			name, strings.Join(slices.Compact(missing), " "))
}

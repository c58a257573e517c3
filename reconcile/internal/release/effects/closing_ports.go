package effects

import (
	"fmt"
	"slices"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/portaccess"
	"github.com/mesh-control/mesh/schema"
)

// closingPortWarnings names the deployed ports that fewer machines can reach after a push.
func closingPortWarnings(before, after *schema.Declaration) (warnings []api.PlanWarning) {
	if before == nil {
		return nil
	}
	for _, r := range after.Resources {
		next := portaccess.Of(r)
		if len(next.Internal)+len(next.Public) == 0 {
			continue
		}
		old := resourceByID(before.Resources, r.ID)
		previous := portaccess.Of(old)
		for _, s := range next.Internal {
			if listensOn(old, s) && !slices.Contains(previous.Internal, s) {
				warnings = append(warnings, api.PlanWarning{
					Module:  schema.ModuleOf(r.ID),
					Message: fmt.Sprintf("port %s of %s closes to machines outside the mesh", portaccess.Format(s), r.ID),
					Remedy:  `admit a client with mesh network allow ADDRESS; a Compose port with "mode: host" is public, unless its route is protected`,
				})
			}
		}
		for _, s := range next.Public {
			if listensOn(old, s) && !slices.Contains(previous.Internal, s) && !slices.Contains(previous.Public, s) {
				warnings = append(warnings, api.PlanWarning{
					Module:  schema.ModuleOf(r.ID),
					Message: fmt.Sprintf("port %s of %s closes if the firewall of %s denies it", portaccess.Format(s), r.ID, after.Node),
					Remedy:  fmt.Sprintf("open it in that firewall, as with: ufw allow %d/%s", s.Port, s.Protocol()),
				})
			}
		}
	}
	return warnings
}

// listensOn assumes that a container on the node's network uses every port.
func listensOn(r schema.Resource, s portaccess.Server) bool {
	return slices.Contains(r.Networks, "host") || slices.ContainsFunc(r.Ports, func(p schema.Port) bool { return portaccess.ServerOf(p) == s })
}

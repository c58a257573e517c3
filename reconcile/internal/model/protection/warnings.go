package protection

import (
	"fmt"
	"slices"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

// PlanWarnings names the routes that a push closes, or may open to more visitors. before is nil for a node's first push.
func PlanWarnings(before, after *schema.Declaration) []api.PlanWarning {
	var previous []schema.Resource
	if before != nil {
		previous = before.Resources
	}
	return slices.Concat(Loosenings(previous, after.Resources), closings(previous, after.Resources))
}

// Fingerprint identifies what the routes of the resources require. It leaves out the IDs of passwords, which a dry run generates.
func Fingerprint(resources []schema.Resource) (text string) {
	for _, r := range resources {
		for _, route := range r.Routes {
			if ids := ParseIDs(route.PasswordID); route.PasswordID != "" {
				text += fmt.Sprintf(" %s%s=%t,%s,%s", route.Host, route.Prefix(), ids[Password] != "", ids[From], ids[Auth])
			}
		}
	}
	return text
}

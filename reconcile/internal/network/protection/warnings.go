package protection

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

// PlanWarnings warns about the routes that a push may open to more visitors or closes, and about ways around the protected routes that it
// changes. before is nil for a node's first push.
func PlanWarnings(before, after *schema.Declaration) []api.PlanWarning {
	var previous []schema.Resource
	if before != nil {
		previous = before.Resources
	}
	warnings := slices.Concat(Loosenings(previous, after.Resources), closings(previous, after.Resources))
	for _, r := range after.Resources {
		bypass := DescribeBypass(r, func(route schema.Route) bool { return route.PasswordID != "" })
		isUnchanged := func(old schema.Resource) bool {
			return old.ID == r.ID && slices.Equal(old.Routes, r.Routes) && slices.Equal(old.Ports, r.Ports) && slices.Equal(old.Networks, r.Networks)
		}
		if bypass != "" && !slices.ContainsFunc(previous, isUnchanged) {
			warnings = append(warnings, api.PlanWarning{Module: schema.ModuleOf(r.ID), Message: bypass, Remedy: BypassRemedy})
		}
	}
	return warnings
}

// BypassRemedy goes with the result of [DescribeBypass].
const BypassRemedy = "remove the port from module.json or the Compose file; a route needs none"

// DescribeBypass returns how other machines can reach the port of a container's protected route without the ingress, or "".
func DescribeBypass(r schema.Resource, isProtected func(schema.Route) bool) string {
	const effect = ", so visitors can bypass the protection of its route"
	for _, route := range r.Routes {
		if !isProtected(route) {
			continue
		}
		if slices.Contains(r.Networks, "host") {
			return fmt.Sprintf("%s publishes port %d by using the node's network%s", r.ID, route.Port, effect)
		}
		for _, port := range r.Ports {
			address, _ := netip.ParseAddr(port.Address) // the zero address stands for all, or for a reference
			if port.Container == route.Port && port.Published().Protocol == "tcp" && !address.IsLoopback() {
				return fmt.Sprintf("%s publishes port %d on the node%s", r.ID, route.Port, effect)
			}
		}
	}
	return ""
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

package protection

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/release/copies"
	"github.com/mesh-control/mesh/schema"
)

// PlanWarnings warns about the routes that a push may open to more visitors, and about ways around the protected routes that it changes.
// before is nil for a node's first push.
func PlanWarnings(before, after *schema.Declaration) []api.PlanWarning {
	var previous []schema.Resource
	if before != nil {
		previous = before.Resources
	}
	warnings := Loosenings(previous, after.Resources)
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

// Loosenings describes the protected routes whose requests would reach their module without a password or condition, or with another.
func Loosenings(before, after []schema.Resource) (warnings []api.PlanWarning) {
	for _, r := range before {
		for _, route := range r.Routes {
			if route.PasswordID == "" || copies.First(r) != r.ID {
				continue
			}
			module := schema.ModuleOf(r.ID)
			for _, message := range describeLoosening(route, findSuccessor(route, module, after)) {
				warnings = append(warnings, api.PlanWarning{Module: module, Message: message})
			}
		}
	}
	return warnings
}

// findSuccessor returns the module's route that gets the requests of an earlier one, or the zero route.
func findSuccessor(old schema.Route, module string, resources []schema.Resource) (found schema.Route) {
	for _, r := range resources {
		for _, route := range r.Routes {
			matches := route.Host == old.Host && schema.ModuleOf(r.ID) == module && routesPath(route, old.Prefix())
			if matches && (found.Host == "" || len(route.Prefix()) > len(found.Prefix())) {
				found = route
			}
		}
	}
	return found
}

func describeLoosening(old, next schema.Route) (messages []string) {
	name, before := old.Host+old.Prefix(), ParseIDs(old.PasswordID)
	for kind, id := range ParseIDs(next.PasswordID) {
		switch {
		case before[kind] == "" || before[kind] == id || next.Port == 0:
		case id == "":
			messages = append(messages, fmt.Sprintf("%s loses its %s, so more visitors can reach it", name, kindNames[kind]))
		default:
			messages = append(messages, fmt.Sprintf("%s gets another %s, which may admit other visitors", name, kindNames[kind]))
		}
	}
	return messages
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

package compose

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

// PublicIngressPort returns the port at which clients reach an ingress that has these settings.
func PublicIngressPort(settings map[string]string) string {
	if port := settings["public-port"]; port != "" && port != "0" {
		return port
	}
	return cmp.Or(settings["https-port"], "443")
}

// findIngressPorts returns the ports of the ingress among a node's modules. It is a service, so no resource lists them.
func (c *composer) findIngressPorts(modules []Placed) (ports []string) {
	for _, placed := range modules {
		if a := placed.Assignment; a.Module == schema.IngressModule && c.input.Mesh.IsIngress(a.Module, c.node.Name) {
			settings, _ := c.input.Mesh.Settings(a) // invalid settings hold the ingress back
			ports = append(ports, cmp.Or(settings["http-port"], "80"), cmp.Or(settings["https-port"], "443"))
		}
	}
	return ports
}

// checkIngressPorts holds back a module that would take a port from the ingress. A module keeps the ports that it has.
func (c *composer) checkIngressPorts(module string, resources []schema.Resource) (blocked []api.Blocked) {
	for _, r := range resources {
		for _, port := range r.Ports {
			published := port.Published()
			if published.Protocol != "tcp" || !slices.Contains(c.ingressPorts, strconv.Itoa(published.Host)) || c.alreadyPublishes(module, published) {
				continue
			}
			blocked = append(blocked, api.Blocked{
				Module: module, Reason: ClaimHeld,
				Message: fmt.Sprintf("resource %s publishes port %d, on which the ingress of %s listens", r.ID, published.Host, c.node.Name),
				Remedy:  fmt.Sprintf(`replace the port with "routes": [{"port": %d}], or publish another one`, port.Container),
			})
		}
	}
	return blocked
}

func (c *composer) alreadyPublishes(module string, published schema.Port) bool {
	return c.input.Previous != nil && slices.ContainsFunc(c.input.Previous.Resources, func(r schema.Resource) bool {
		return schema.ModuleOf(r.ID) == module && slices.ContainsFunc(r.Ports, func(p schema.Port) bool { return p.Published() == published })
	})
}

package composefile

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/mesh-control/mesh/schema"
)

func (c *containerConverter) importNetworks() {
	s, r := c.service, &c.resource
	r.Hostname, r.DNS = s.Hostname, s.DNS
	r.ExtraHosts = slices.Sorted(slices.Values(s.ExtraHosts.AsList(":")))
	networks := s.Networks
	switch other, shared := strings.CutPrefix(s.NetworkMode, types.ServicePrefix); {
	case s.NetworkMode == "host", s.NetworkMode == "none":
		r.Networks = []string{s.NetworkMode}
	case shared:
		networks = c.Services[other].Networks
		c.reportDroppedKey(c.keyPath("network_mode"), "not imported: the container joins the networks of %s, but does not share its localhost, "+
			"ports or routes (such as a VPN)", other)
	case !slices.Contains([]string{"", "bridge", "default"}, s.NetworkMode):
		c.reportDroppedKey(c.keyPath("network_mode"), "%s is not imported: the container uses the engine's default bridge", s.NetworkMode)
	}
	for name := range sortedByKey(networks) {
		r.Networks = appendUnique(r.Networks, c.networkName(name)+c.networkSuffix(name))
	}
	if len(networks) > 0 {
		c.importAliases()
	} else if s.ContainerName != "" {
		c.addWarning(c.keyPath("container_name"), "not imported: Mesh names the container, and aliases need a named network")
	}
}

// networkName converts a Docker Compose network's key to the network's name on the node. As in Docker
// Compose, a network with an explicit "name:" is shared: all modules that specify that name join the same
// network.
func (c *converter) networkName(key string) string {
	network := c.Networks[key]
	if network.Driver != "" && network.Driver != "bridge" {
		c.reportDroppedKey("networks."+key+".driver", "%s is not imported: it becomes a bridge network on each node", network.Driver)
	}
	if network.External {
		c.addDecision("networks."+key+".external", "Mesh creates its own network %s; other modules on the node can join it, "+
			"other containers are not on it", slugify(network.Name))
	}
	if network.Name == c.Name+"_default" {
		return c.networkNames.uniqueName(network.Name, c.Name)
	}
	if c.source != nil && network.Name == c.Name+"_"+key { // with a dash, it could be another module's default network
		return c.networkNames.uniqueName(network.Name, c.Name+"."+slugify(key))
	}
	return c.networkNames.uniqueName(network.Name, slugify(network.Name))
}

// networkSuffix marks an internal network.
func (c *converter) networkSuffix(key string) string {
	network := c.Networks[key]
	keyPath := "networks." + key + ".internal"
	if !network.Internal {
		return ""
	}
	if network.Name != c.Name+"_"+key {
		c.addDecision(keyPath, "another module joins %s only if it also declares it with that name and internal: true", network.Name)
	}
	return schema.InternalNetworkSuffix
}

// importAliases adds a network alias for each DNS name that the service has in Docker Compose: its name,
// container_name, aliases and links.
func (c *containerConverter) importAliases() {
	s := c.service
	aliases := appendUnique(nil, s.Name, s.ContainerName)
	for name, network := range sortedByKey(s.Networks) {
		if network == nil || len(network.Aliases) == 0 {
			continue
		}
		aliases = appendUnique(aliases, network.Aliases...)
		if len(s.Networks) > 1 {
			c.addWarning(c.keyPath("networks."+name+".aliases"), "the aliases apply on all of the container's networks")
		}
	}
	for _, other := range c.services {
		for _, link := range other.Links {
			if target, alias, _ := strings.Cut(link, ":"); target == s.Name {
				aliases = appendUnique(aliases, alias)
			}
		}
	}
	c.resource.Aliases = slices.DeleteFunc(aliases, func(alias string) bool { return alias == "" || alias == c.resource.ID })
}

func (c *containerConverter) importPorts() {
	for _, p := range c.service.Ports {
		if !c.shouldPublish(p) {
			continue
		}
		port := schema.Port{Container: int(p.Target), Address: p.HostIP, Internal: p.Mode != "host" && !isLoopback(p)}
		if protocol := strings.ToLower(p.Protocol); protocol == "udp" {
			port.Protocol = protocol
		} else if protocol != "tcp" {
			c.addWarning(c.keyPath("ports.protocol"), "%d/%s is not imported: only tcp and udp are supported", p.Target, p.Protocol)
			continue
		}
		host, err := strconv.Atoi(p.Published)
		if err != nil || host == 0 {
			host = c.chooseHostPort(p)
			c.addWarning(c.keyPath("ports"), "Compose publishes %d on a free port; %s always uses %d", p.Target, c.resource.ID, host)
		} else if c.replica > 0 {
			c.addWarning(c.keyPath("ports"), "only the first replica publishes port %d", host)
			continue
		}
		if host != port.Container {
			port.Host = host
		}
		c.resource.Ports = append(c.resource.Ports, port)
		c.module.Claims = appendUnique(c.module.Claims, schema.Claim{Port: host})
		c.usedPorts[host] = true
	}
}

// chooseHostPort picks a port on the node that the Compose project does not already use. It searches upwards
// from the start of p's published port range, or from the container port if p has no range.
func (c *converter) chooseHostPort(p types.ServicePortConfig) int {
	first, _, _ := strings.Cut(p.Published, "-")
	port, _ := strconv.Atoi(first)
	port = cmp.Or(port, int(p.Target))
	for c.usedPorts[port] {
		port++
	}
	return port
}

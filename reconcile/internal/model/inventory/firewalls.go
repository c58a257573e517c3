package inventory

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/mesh-control/mesh/internal/network/failover"
	"github.com/mesh-control/mesh/internal/network/firewall"
	"github.com/mesh-control/mesh/internal/shortlist"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/schema"
)

// readFirewalls returns the reported firewall of each node that has one.
func readFirewalls(ctx context.Context, q Queryer) (map[string]firewall.Status, error) {
	reported, err := store.Value[map[string]json.RawMessage](ctx, q, "read the nodes' firewalls", `
SELECT coalesce(jsonb_object_agg(node, body->'inventory'->$1), '{}') FROM mesh.reports WHERE body->'inventory' ? $1`, firewall.InventoryKey)
	if err != nil {
		return nil, err
	}
	firewalls := map[string]firewall.Status{}
	for node, text := range reported {
		var status firewall.Status
		if json.Unmarshal(text, &status) == nil { // one node's malformed report must not hide the others
			firewalls[node] = status
		}
	}
	return firewalls, nil
}

// neededPort is a port in a node's own network that other machines connect to. The ports that an engine publishes are not among
// them, because the host lets nodes through to those.
type neededPort struct {
	firewall.Port
	server string
}

// findNeededPorts returns the ports of a node that visitors or the mesh's other nodes need.
func (i *Inventory) findNeededPorts(mesh compose.Mesh, node compose.Node) (needed []neededPort) {
	if len(mesh.Nodes) > 1 {
		needed = i.findPortsForNodes(mesh, node)
	}
	runsElsewhere := func(module string) bool {
		return slices.ContainsFunc(mesh.Assignments, func(a compose.Assignment) bool { return a.Module == module && a.Node != node.Name })
	}
	public := portOfModule(mesh, node, schema.IngressModule, "public-port", "tcp")
	needed = append(needed, public...)
	if len(public) == 0 || runsElsewhere(schema.IngressModule) {
		needed = append(needed, portOfModule(mesh, node, schema.IngressModule, "https-port", "tcp")...)
	}
	if runsElsewhere("wireguard") {
		needed = append(needed, portOfModule(mesh, node, "wireguard", "port", "udp")...)
	}
	if runsElsewhere("builder") {
		needed = append(needed, portOfModule(mesh, node, "catalogue", "serve-port", "tcp")...)
	}
	return needed
}

// findPortsForNodes returns the ports of a node that every other node needs.
func (i *Inventory) findPortsForNodes(mesh compose.Mesh, node compose.Node) []neededPort {
	needed := portOfModule(mesh, node, "controller", "port", "tcp")
	hasBrokerModule := slices.ContainsFunc(mesh.Assignments, func(a compose.Assignment) bool { return a.Module == "broker" && a.Node == node.Name })
	for address := range strings.FieldsSeq(i.config.Joining.Broker) {
		if broker, err := netip.ParseAddrPort(address); err == nil && !hasBrokerModule && !node.Remote && failover.Host(address) == node.Address {
			needed = append(needed, neededPort{firewall.Port{Protocol: "tcp", Number: int(broker.Port())}, "broker"})
		}
	}
	for _, used := range mesh.InUse {
		if used.Module == compose.FoundationModule && !node.Remote && used.Host == node.Address {
			needed = append(needed, neededPort{firewall.Port{Protocol: "tcp", Number: used.Port}, RegistryModule})
		}
	}
	return needed
}

// portOfModule returns the port in a setting, if the module is assigned to the node.
func portOfModule(mesh compose.Mesh, node compose.Node, module, setting, protocol string) []neededPort {
	i := slices.IndexFunc(mesh.Assignments, func(a compose.Assignment) bool { return a.Module == module && a.Node == node.Name })
	if i < 0 {
		return nil
	}
	settings, _ := mesh.Settings(mesh.Assignments[i]) // invalid settings are reported elsewhere
	if number, err := strconv.Atoi(settings[setting]); err == nil && number != 0 {
		return []neededPort{{firewall.Port{Protocol: protocol, Number: number}, module}}
	}
	return nil
}

// withoutAdmitted leaves out the ports that the host has opened to nodes. A node with a new address still needs the controller's,
// unless an ingress leads there.
func withoutAdmitted(status firewall.Status, needed []neededPort, hasEntrance bool) []neededPort {
	return slices.DeleteFunc(needed, func(p neededPort) bool {
		return p.Protocol == "tcp" && slices.Contains(status.ForNodes, p.Number) && (hasEntrance || p.server != "controller")
	})
}

// describeClosedPorts names the ports that a firewall refuses, and returns the command that opens them. Both are empty if there are none.
func describeClosedPorts(status firewall.Status, needed []neededPort) (closed, command string) {
	var names []string
	var ports []firewall.Port
	for _, p := range needed {
		if status.Refuses(p.Port) {
			names, ports = append(names, fmt.Sprintf("%s (%s)", p.Port, p.server)), append(ports, p.Port)
		}
	}
	if ports == nil {
		return "", ""
	}
	return strings.Join(names, ", "), status.AllowPorts(ports...)
}

// checkFirewalls reports the connections that the nodes' firewalls prevent.
func (i *Inventory) checkFirewalls(ctx context.Context, c *extension.Context) (findings []api.Finding, err error) {
	firewalls, err := readFirewalls(ctx, c.Store)
	if err != nil || len(firewalls) == 0 {
		return nil, err
	}
	mesh, err := Mesh(ctx, c.Store)
	if err != nil {
		return nil, err
	}
	ingresses, _, err := ControllerIngressAddresses(ctx, c.Store)
	if err != nil {
		return nil, err
	}
	mesh = mesh.Indexed()
	for _, node := range mesh.Nodes {
		status := firewalls[node.Name]
		if status.EngineRulesLost {
			findings = append(findings, api.Finding{
				Check: "firewall.engine", Severity: extension.SeverityError, Fix: "on " + node.Name + ", run: " + status.RestoreEngineRules(),
				Message: "the containers of " + node.Name + " cannot reach other machines: the engine's firewall rules are gone, as after a reload of nftables",
			})
		}
		var blocked []netip.AddrPort
		for _, text := range status.Blocked {
			if server, err := netip.ParseAddrPort(text); err == nil && server.Addr().Is4() { // an IPv6 zone can be any text
				blocked = append(blocked, server)
			}
		}
		if blocked != nil {
			findings = append(findings, api.Finding{
				Check: "firewall.containers", Severity: extension.SeverityError, Fix: "on " + node.Name + ", run: " + status.AllowContainers(blocked...),
				Message: fmt.Sprintf("the firewall of %s blocks its containers' connections to %.200s", node.Name, shortlist.Join(status.Blocked, ", ", 3)),
			})
		}
		if !status.Denies {
			continue
		}
		if closed, command := describeClosedPorts(status, withoutAdmitted(status, i.findNeededPorts(mesh, node), len(ingresses) > 0)); closed != "" {
			findings = append(findings, api.Finding{
				Check: "firewall.ports", Severity: extension.SeverityWarning, Fix: "on " + node.Name + ", run: " + command,
				Message: "the firewall of " + node.Name + " refuses other machines' connections to " + closed,
			})
		}
	}
	return findings, nil
}

// explainFirewallsToInvitee returns what an operator must run before a further node can join.
func (i *Inventory) explainFirewallsToInvitee(ctx context.Context, q Queryer) (notes []string, err error) {
	firewalls, err := readFirewalls(ctx, q)
	if err != nil {
		return nil, err
	}
	maps.DeleteFunc(firewalls, func(_ string, s firewall.Status) bool { return !s.Denies })
	if len(firewalls) == 0 {
		return nil, nil
	}
	ingresses, _, err := ControllerIngressAddresses(ctx, q)
	if err != nil {
		return nil, err
	}
	mesh, err := Mesh(ctx, q)
	if err != nil {
		return nil, err
	}
	mesh = mesh.Indexed()
	for _, node := range mesh.Nodes {
		if status, denies := firewalls[node.Name]; denies {
			needed := i.findPortsForNodes(mesh, node)
			if len(ingresses) > 0 { // the machine joins through an ingress, and is then admitted
				needed = withoutAdmitted(status, needed, true)
			}
			if closed, command := describeClosedPorts(status, needed); closed != "" {
				notes = append(notes, fmt.Sprintf("the firewall of %s refuses connections to %s; on %[1]s, run: %[3]s", node.Name, closed, command))
			}
		}
	}
	return notes, nil
}

// firewallToolAt returns [api.JoinToken.Firewall] for the node at an address in the control plane's network.
func firewallToolAt(ctx context.Context, q Queryer, address string) (tool string, _ error) {
	return store.Value[string](ctx, q, "read the firewall of the node at "+address, `
SELECT coalesce(min(left(concat_ws(' ', r.body->'inventory'->$2->>'tool', r.body->'inventory'->$2->>'chain'), 150)), '')
FROM mesh.nodes n JOIN mesh.reports r ON r.node = n.name WHERE n.address = $1 AND NOT n.remote`, address, firewall.InventoryKey)
}

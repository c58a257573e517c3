package plan

import (
	"maps"
	"slices"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/internal/model/hostnames"
	"github.com/mesh-control/mesh/reconcile/internal/model/parts"
)

// AddressMove is a provider whose desired version has another port or host than the version that runs. It also describes a
// host name that passes from one module, as the provider, to another, as its consumer.
type AddressMove struct {
	Provider string
	// Nodes lists the nodes on which it still runs with the old address.
	Nodes []string
	// Consumers holds the nodes of each module that uses such a replica.
	Consumers map[string][]string
	Route     compose.RouteClaim // the provider's, if a host name passes
}

// InvolvedNodes returns the sorted nodes of the provider and its consumers.
func (m AddressMove) InvolvedNodes() []string {
	nodes := slices.Concat(slices.Collect(maps.Values(m.Consumers))...)
	return slices.Compact(slices.Sorted(slices.Values(append(nodes, m.Nodes...))))
}

// Replacement is an unassigned module whose place a new one takes, which may be held back to protect data or routes, or may have failed.
type Replacement struct {
	Module, Successor string
	Nodes             []string // of the successor
}

// holdUntilReplaced holds a module back if the push holds its successor back on one of that module's nodes.
func (c *Chooser) holdUntilReplaced(r Replacement) {
	if c.holdsBack(r.Successor, r.Nodes) {
		c.linked[r.Module] = api.Blocked{
			Module: r.Module, Reason: awaitsSuccessor, Message: "it keeps running, because " + r.Successor + ", which replaces it, is held back",
			Remedy: "mesh why " + r.Successor + "; to stop it anyway: mesh rm " + r.Module,
		}
	}
}

// holdsBack reports whether the push would hold a module back on one of the nodes.
func (c *Chooser) holdsBack(module string, nodes []string) bool {
	_, isLinked := c.linked[module]
	return isLinked || slices.ContainsFunc(nodes, func(node string) bool {
		return c.Nodes[node].WantedHash != "" && len(blockedOf(c.Choose(node).held, module)) > 0
	})
}

// skips reports whether the push leaves a node out.
func (c *Chooser) skips(node string) bool {
	return c.Nodes[node].Suspended != "" || (c.Selection.Nodes != nil && !slices.Contains(c.Selection.Nodes, node))
}

// holdTogether holds back the provider and the consumers of a move, unless all can be released.
func (c *Chooser) holdTogether(move AddressMove) {
	if move.Route.Host != "" {
		c.holdHandover(move)
		return
	}
	provider := move.Provider
	stays := c.holdsBack(provider, move.Nodes) || slices.ContainsFunc(move.Nodes, c.skips)
	var free []string
	for _, consumer := range sortedKeys(move.Consumers) {
		running := slices.DeleteFunc(slices.Clone(move.Consumers[consumer]), func(node string) bool { return !c.Nodes[node].Has(consumer) })
		if !c.holdsBack(consumer, running) {
			free = append(free, consumer)
		} else if !stays {
			stays = true
			c.linked[provider] = api.Blocked{
				Module: provider, Reason: awaitsConsumer, Message: "its address changes, but " + consumer + ", which uses it, is held back",
				Remedy: "fix " + consumer + " and push again, or release the provider alone: mesh stop " + consumer + " && mesh deploy " + provider,
			}
		}
	}
	if !stays {
		return
	}
	for _, consumer := range free {
		c.linked[consumer] = api.Blocked{
			Module: consumer, Reason: awaitsProvider, Message: "it would get the new address of " + provider + ", which this push does not release",
			Remedy: "push both, or release it with the address that works now: mesh deploy " + consumer,
		}
	}
}

// holdHandover holds back the taker of a route that stays on a node, and the holder if its taker is held back.
func (c *Chooser) holdHandover(move AddressMove) {
	holder := move.Route.Module
	host := move.Route.Host
	obstacle := c.findHandoverObstacle(move)
	for taker, nodes := range move.Consumers {
		switch held := c.holdsBack(taker, nodes); {
		case !held && obstacle != "":
			c.linked[taker] = api.Blocked{
				Module: taker, Reason: compose.HostNameTaken, Message: "host name " + host + " belongs to " + holder + ", " + obstacle,
				Remedy: "push both modules with all nodes of " + holder + "; mesh why " + holder + " explains what holds it back",
			}
		case held && obstacle == "":
			c.linked[holder] = api.Blocked{
				Module: holder, Reason: awaitsSuccessor, Message: "it keeps " + host + ", because " + taker + ", which takes that name over, is held back",
				Remedy: "mesh why " + taker + "; to drop the name anyway: mesh deploy " + holder + ", or mesh rm " + holder,
			}
		}
	}
}

// findHandoverObstacle explains why the push does not take a route from all of its holder's nodes, or returns "".
func (c *Chooser) findHandoverObstacle(move AddressMove) string {
	hasRoute := func(s parts.Set) bool {
		return slices.Contains(hostnames.Claims(s.ResourcesOf(move.Provider)), move.Route)
	}
	var drops bool
	for _, node := range move.Nodes {
		if c.Nodes[node].WantedHash == "" || c.skips(node) || hasRoute(c.Choose(node).Next) {
			return "which this push leaves serving it on " + node
		}
		drops = drops || hasRoute(c.Nodes[node].Set)
	}
	if !drops {
		return "until " + move.Nodes[0] + " reports that it no longer serves the name"
	}
	return ""
}

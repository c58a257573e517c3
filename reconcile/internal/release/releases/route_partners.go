package releases

import "github.com/mesh-control/mesh/reconcile/internal/network/hostnames"

// findRoutePartners lets the releases that own the changes take host names from their partners, or back from them.
func findRoutePartners(declarations [][]change) hostnames.Partners {
	partners := hostnames.Partners{}
	nodesOf := map[string][]string{}
	for _, changes := range declarations {
		for _, c := range changes {
			r := c.owner
			if len(r.Part.Partners) == 0 || r.siblings == nil || partners[r.Module] != nil {
				continue
			}
			partners[r.Module] = map[string][]string{}
			for _, module := range r.Part.Partners {
				if nodesOf[module] == nil {
					nodesOf[module] = r.siblings.changedNodes(module)
				}
				partners[r.Module][module] = nodesOf[module]
			}
		}
	}
	return partners
}

// changedNodes returns the nodes on which a module's unfinished release changes it. The result is not nil.
func (g *siblings) changedNodes(module string) []string {
	nodes := []string{}
	r := g.unfinished(module)
	if r == nil {
		return nodes
	}
	for node, t := range r.Targets {
		if t.changes(module) {
			nodes = append(nodes, node)
		}
	}
	return nodes
}

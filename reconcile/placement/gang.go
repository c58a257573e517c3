package placement

import (
	"fmt"
	"maps"
	"slices"
)

// chooseGangNodes sets result.Chosen for a request that needs several nodes at once (a gang). If
// Request.Topology names a label, such as "rack", all chosen nodes must have the same value for that label.
// The set of nodes with the highest total score wins.
func (p *planner) chooseGangNodes(result *Result, nodes []*Node) {
	size := p.request.Gang.Size
	groups := map[string][]Ranked{}
	if p.request.Topology == "" {
		groups[""] = result.Ranked
	} else {
		values := make(map[string]string, len(nodes))
		for _, node := range nodes {
			if value, ok := node.Labels[p.request.Topology]; ok {
				values[node.ID] = value
			}
		}
		for _, r := range result.Ranked {
			if value, ok := values[r.Node]; ok {
				groups[value] = append(groups[value], r)
			}
		}
	}
	largest, highest := 0, 0.0
	for _, value := range slices.Sorted(maps.Keys(groups)) {
		group := groups[value]
		largest = max(largest, len(group))
		if len(group) < size {
			continue
		}
		sum := 0.0
		for _, r := range group[:size] {
			sum += r.Total
		}
		if result.Chosen == nil || sum > highest {
			result.Chosen, highest = group[:size:size], sum
		}
	}
	switch {
	case result.Chosen != nil || len(result.Ranked) == 0:
	case largest == 0:
		result.Lacks = "nodes without a label " + p.request.Topology + " fit"
	default:
		result.Lacks = fmt.Sprintf("%d of %d nodes fit", largest, size)
		if p.request.Topology != "" {
			result.Lacks += " with one " + p.request.Topology
		}
	}
}

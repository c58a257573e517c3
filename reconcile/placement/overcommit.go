package placement

import "slices"

// Assumption is the part of a holder's booking that it has not asked for.
type Assumption struct {
	By      string  `json:"by"`
	Amounts Amounts `json:"amounts"`
}

func (a Amounts) minus(b Amounts) Amounts { return a.Plus(Amounts{-b.CPU, -b.Memory, -b.Disk}) }

// mayFitOvercommitted reports whether assumed amounts may be the reason why a request fits nowhere.
func mayFitOvercommitted(request Request, nodes []*Node, result Result) bool {
	if len(result.Chosen) > 0 || !slices.ContainsFunc(result.Rejected, func(r Rejected) bool { return r.Filter == FilterCapacity }) {
		return false
	}
	return request.Assumed != (Amounts{}) || slices.ContainsFunc(nodes, func(n *Node) bool { return len(n.Assumed) > 0 })
}

// newOvercommittingPlanner returns a planner that compares only requested amounts with a node's capacity, and that chooses the
// least loaded node. The other built-in scorers would pile everything on one.
func newOvercommittingPlanner(request Request, nodes []*Node, options Options) *planner {
	options.Surveys, options.TopN = nil, 1
	p := newPlanner(request, nodes, options)
	p.overcommits = true
	for i, s := range p.scorers {
		switch s.id {
		case ScoreBinpack, ScoreImageCached:
			p.scorers[i].weight = 0
		case ScoreSpread:
			p.scorers[i].weight, p.scorers[i].score = 1, func(n *Node, _ float64) float64 { return 1 / (1 + p.loadAfterPlacement(n)) }
		}
	}
	return p
}

// loadAfterPlacement returns the share of n's scarcest resource that would be booked. It can exceed 1.
func (p *planner) loadAfterPlacement(n *Node) (load float64) {
	amounts := n.usageAt(p.request.During.From).Plus(p.request.Resources).toArray()
	for i, total := range n.Total.toArray() {
		if total > 0 {
			load = max(load, float64(amounts[i])/float64(total))
		}
	}
	return load
}

// amountsToFit returns the request's amounts and n's peak usage, which together must not exceed n's capacity.
func (p *planner) amountsToFit(n *Node) (wanted, held Amounts) {
	wanted, held = p.request.Resources, n.peakUsage(p.request.During)
	if !p.overcommits {
		return wanted, held
	}
	for _, assumed := range n.Assumed {
		held = held.minus(assumed.Amounts)
	}
	return wanted.minus(p.request.Assumed), held
}

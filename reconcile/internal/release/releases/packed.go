package releases

import "slices"

// packedProgress is how release 0.5 stored a large release. It is only read. Nodes that had equal values share an entry, whose own node is "".
type packedProgress struct {
	Targets []struct {
		Value target   `json:"value"`
		Nodes []string `json:"nodes"`
	} `json:"targets"`
	Plan []struct {
		Value       step     `json:"value"`
		Nodes       []string `json:"nodes"`
		Generations []int64  `json:"generations"`
	} `json:"plan"`
	Failure string `json:"failure"`
}

func (p *packedProgress) unpack() *largeProgress {
	large := &largeProgress{Targets: map[string]target{}, Failure: p.Failure}
	for _, group := range p.Targets {
		for _, node := range group.Nodes {
			t := group.Value
			t.State = stateOf(t.state().On(node))
			large.Targets[node] = t
		}
	}
	for _, run := range p.Plan {
		for i, node := range run.Nodes {
			s := run.Value
			s.Node = node
			s.Generation = run.Generations[i]
			s.Grants = slices.Clone(s.Grants) // keepLogins edits them in place
			if s.Before != nil {
				s.Before = stateOf(s.before().On(node))
			}
			large.Plan = append(large.Plan, s)
		}
	}
	return large
}

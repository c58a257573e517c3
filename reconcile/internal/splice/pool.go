package splice

import (
	"maps"
	"reflect"
	"slices"
)

// comparedStates limits the search in a [Pool], for modules whose replicas all differ.
const comparedStates = 4

// Pool stores once the states that differ only in their node, such as the parts for one module's replicas.
type Pool []State

// Add returns the argument for [Pool.Get].
func (p *Pool) Add(s State) int {
	s = s.on("")
	for i := len(*p) - 1; i >= max(0, len(*p)-comparedStates); i-- {
		if other := &(*p)[i]; maps.Equal(other.Modules, s.Modules) && reflect.DeepEqual(other, &s) {
			return i
		}
	}
	*p = append(*p, s)
	return len(*p) - 1
}

// Get returns a state for a node.
func (p *Pool) Get(index int, node string) State { return (*p)[index].on(node) }

func (s State) on(node string) State {
	s.Node = node
	s.Assignments = slices.Clone(s.Assignments)
	for i := range s.Assignments {
		s.Assignments[i].Node = node
	}
	return s
}

package graph

import (
	"slices"
	"strings"
)

// Cycles returns the dependency cycles: sets of modules that transitively require each other. Each cycle and
// the list itself are sorted.
func (g *Graph) Cycles() [][]string {
	t := &tarjan{graph: g, index: map[string]int{}, low: map[string]int{}, onStack: map[string]bool{}}
	for _, m := range g.Modules() {
		if _, visited := t.index[m]; !visited {
			t.visit(m)
		}
	}
	slices.SortFunc(t.cycles, func(a, b []string) int { return strings.Compare(a[0], b[0]) })
	return t.cycles
}

// tarjan finds strongly connected components (R. Tarjan, 1972).
type tarjan struct {
	graph   *Graph
	index   map[string]int
	low     map[string]int
	onStack map[string]bool
	stack   []string
	cycles  [][]string
}

func (t *tarjan) visit(module string) {
	t.index[module], t.low[module] = len(t.index), len(t.index)
	t.stack = append(t.stack, module)
	t.onStack[module] = true
	selfLoop := false
	for _, next := range t.graph.dependencies(module) {
		selfLoop = selfLoop || next == module
		if _, visited := t.index[next]; !visited {
			t.visit(next)
			t.low[module] = min(t.low[module], t.low[next])
		} else if t.onStack[next] {
			t.low[module] = min(t.low[module], t.index[next])
		}
	}
	if t.low[module] != t.index[module] {
		return
	}
	at := slices.Index(t.stack, module)
	component := slices.Clone(t.stack[at:])
	t.stack = t.stack[:at]
	for _, member := range component {
		t.onStack[member] = false
	}
	if len(component) > 1 || selfLoop {
		slices.Sort(component)
		t.cycles = append(t.cycles, component)
	}
}

// dependencies returns the sorted names of the modules that provide any of m's requirements.
func (g *Graph) dependencies(m string) []string {
	var needed []string
	for _, r := range g.modules[m].Requires {
		needed = append(needed, g.providers[r.Name]...)
	}
	slices.Sort(needed)
	return slices.Compact(needed)
}

// Package graph resolves dependencies between modules. It finds providers, transitive dependencies, missing
// or ambiguous providers, and cycles. Its functions are pure and deterministic, and it imports no database
// code, so that package compose can use it.
package graph

import (
	"maps"
	"slices"

	"github.com/mesh-control/mesh/schema"
)

// Module is a vertex of the dependency graph.
type Module struct {
	Name     string
	Provides []schema.Provision
	Requires []schema.Requirement
}

// OfModule returns the graph vertex for a parsed module.json.
func OfModule(m *schema.Module) Module {
	return Module{Name: m.Name, Provides: m.Provides, Requires: schema.Requirements(m.Requires, m.Resources)}
}

// OfManifest returns the graph vertex for a built module.
func OfManifest(m *schema.Manifest) Module {
	return Module{Name: m.Module, Provides: m.Provides, Requires: schema.Requirements(m.Requires, m.Resources)}
}

// Graph is an immutable dependency graph of modules.
type Graph struct {
	modules   map[string]Module
	providers map[string][]string // sorted names of the providing modules, by provision name
}

// New builds a graph. If two modules have the same name, the later one wins.
func New(modules []Module) *Graph {
	g := &Graph{modules: map[string]Module{}, providers: map[string][]string{}}
	for _, m := range modules {
		g.modules[m.Name] = m
	}
	for _, name := range slices.Sorted(maps.Keys(g.modules)) {
		for _, p := range g.modules[name].Provides {
			if !slices.Contains(g.providers[p.Name], name) {
				g.providers[p.Name] = append(g.providers[p.Name], name)
			}
		}
	}
	return g
}

// Has reports whether the graph contains a module.
func (g *Graph) Has(module string) bool { _, ok := g.modules[module]; return ok }

// Modules returns the sorted names of all modules.
func (g *Graph) Modules() []string { return slices.Sorted(maps.Keys(g.modules)) }

// Providers returns the sorted names of the modules that offer a provision.
func (g *Graph) Providers(provision string) []string { return slices.Clone(g.providers[provision]) }

// Need is a requirement for which no provider could be chosen.
type Need struct {
	Module    string
	Provision string
	Optional  bool
	// Providers lists the modules that offer the required service. An empty list means that the requirement
	// is unresolved. Several entries mean that the requirement is ambiguous.
	Providers []string
}

// Closure is a set of modules together with their transitive dependencies.
type Closure struct {
	// Modules lists the requested modules and their providers, providers first. Modules in a cycle are in
	// traversal order.
	Modules []string
	// Bound maps each module's requirement to the provider chosen for it.
	Bound map[Edge]string
	// Unresolved lists the requirements that no module provides. Ambiguous lists the requirements that
	// several modules provide.
	Unresolved []Need
	Ambiguous  []Need
	// Unknown lists the requested modules that are not in the graph.
	Unknown []string
}

// Edge identifies a requirement by the module that has it and the name of the required provision.
type Edge struct{ Module, Provision string }

// Closure returns the given modules with their transitive dependencies.
//
// For each requirement, it prefers the provider named in bindings, then a provider among the given modules.
// Failing that, a mandatory requirement uses the graph's provider if there is exactly one.
func (g *Graph) Closure(modules []string, bindings map[string]string) Closure {
	w := &dependencyWalker{graph: g, bindings: bindings, requested: map[string]bool{}, visited: map[string]bool{}}
	w.closure.Bound = map[Edge]string{}
	wanted := slices.Sorted(slices.Values(modules))
	wanted = slices.Compact(wanted)
	for _, m := range wanted {
		if !g.Has(m) {
			w.closure.Unknown = append(w.closure.Unknown, m)
			continue
		}
		w.requested[m] = true
	}
	for _, m := range wanted {
		if w.requested[m] {
			w.addModuleAndDependencies(m)
		}
	}
	return w.closure
}

type dependencyWalker struct {
	graph     *Graph
	bindings  map[string]string
	requested map[string]bool
	visited   map[string]bool
	closure   Closure
}

func (w *dependencyWalker) addModuleAndDependencies(module string) {
	if w.visited[module] {
		return
	}
	w.visited[module] = true
	for _, r := range w.graph.modules[module].Requires {
		provider, need := w.chooseProvider(module, r)
		switch {
		case provider != "":
			w.closure.Bound[Edge{module, r.Name}] = provider
			w.addModuleAndDependencies(provider)
		case r.Optional:
		case len(need.Providers) == 0:
			w.closure.Unresolved = append(w.closure.Unresolved, need)
		default:
			w.closure.Ambiguous = append(w.closure.Ambiguous, need)
		}
	}
	w.closure.Modules = append(w.closure.Modules, module)
}

func (w *dependencyWalker) chooseProvider(module string, r schema.Requirement) (string, Need) {
	providers := w.graph.providers[r.Name]
	need := Need{module, r.Name, r.Optional, slices.Clone(providers)}
	if bound, ok := w.bindings[r.Name]; ok {
		if slices.Contains(providers, bound) {
			return bound, need
		}
		need.Providers = nil
		return "", need
	}
	var requested []string
	for _, p := range providers {
		if w.requested[p] {
			requested = append(requested, p)
		}
	}
	switch {
	case len(requested) == 1:
		return requested[0], need
	case r.Optional:
		return "", need
	case len(providers) == 1:
		return providers[0], need
	}
	return "", need
}

// Dependents returns the sorted names of the modules that depend, directly or transitively, on a service that
// module provides. A module in a dependency cycle counts as its own dependent.
func (g *Graph) Dependents(module string) []string {
	dependents := map[string]bool{}
	queue := []string{module}
	for len(queue) > 0 {
		at := queue[0]
		queue = queue[1:]
		for name, m := range g.modules {
			if !dependents[name] && requiresAnyProvision(m, g.modules[at].Provides) {
				dependents[name] = true
				queue = append(queue, name)
			}
		}
	}
	return slices.Sorted(maps.Keys(dependents))
}

func requiresAnyProvision(m Module, provided []schema.Provision) bool {
	for _, r := range m.Requires {
		for _, p := range provided {
			if p.Name == r.Name {
				return true
			}
		}
	}
	return false
}

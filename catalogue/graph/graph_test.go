package graph_test

import (
	"fmt"
	"reflect"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/mesh-control/mesh/catalogue/graph"
	"github.com/mesh-control/mesh/schema"
)

func newModule(name string, provides []string, requires ...string) graph.Module {
	m := graph.Module{Name: name}
	for _, p := range provides {
		m.Provides = append(m.Provides, schema.Provision{Name: p, Scope: "mesh"})
	}
	for _, r := range requires {
		optional := r[0] == '?'
		if optional {
			r = r[1:]
		}
		m.Requires = append(m.Requires, schema.Requirement{Name: r, Optional: optional})
	}
	return m
}

func TestClosureListsProvidersFirst(t *testing.T) {
	g := graph.New([]graph.Module{
		newModule("networking", nil, "private-network", "resolver"),
		newModule("wireguard", []string{"private-network"}),
		newModule("dns", []string{"resolver"}, "private-network"),
		newModule("other", nil),
	})
	c := g.Closure([]string{"networking"}, nil)
	if want := []string{"wireguard", "dns", "networking"}; !slices.Equal(c.Modules, want) {
		t.Errorf("modules %v, want %v", c.Modules, want)
	}
	if got := c.Bound[graph.Edge{Module: "dns", Provision: "private-network"}]; got != "wireguard" {
		t.Errorf("dns is bound to %q, want wireguard", got)
	}
	if len(c.Unresolved)+len(c.Ambiguous)+len(c.Unknown) > 0 {
		t.Errorf("closure = %+v, want everything resolved", c)
	}
}

func TestClosureReportsUnresolvedAndAmbiguous(t *testing.T) {
	g := graph.New([]graph.Module{
		newModule("web", nil, "postgresql", "mail", "?cache"),
		newModule("pg15", []string{"postgresql"}), newModule("pg16", []string{"postgresql"}),
		newModule("redis", []string{"cache"}),
	})
	c := g.Closure([]string{"web", "nowhere"}, nil)
	if want := []graph.Need{{Module: "web", Provision: "postgresql", Providers: []string{"pg15", "pg16"}}}; !reflect.DeepEqual(c.Ambiguous, want) {
		t.Errorf("Ambiguous = %+v, want postgresql with pg15 and pg16", c.Ambiguous)
	}
	if want := []graph.Need{{Module: "web", Provision: "mail"}}; !reflect.DeepEqual(c.Unresolved, want) {
		t.Errorf("Unresolved = %+v, want mail", c.Unresolved)
	}
	if !slices.Equal(c.Unknown, []string{"nowhere"}) || slices.Contains(c.Modules, "redis") {
		t.Errorf("Unknown = %v, Modules = %v, want [nowhere] and no redis", c.Unknown, c.Modules)
	}
	if c := g.Closure([]string{"web"}, map[string]string{"postgresql": "pg16"}); !slices.Contains(c.Modules, "pg16") || slices.Contains(c.Modules, "pg15") {
		t.Errorf("Modules = %v, want pg16 and not pg15", c.Modules)
	}
	if c := g.Closure([]string{"web", "pg15"}, nil); len(c.Ambiguous) > 0 {
		t.Errorf("Ambiguous = %+v, want none when a provider is requested", c.Ambiguous)
	}
	if c := g.Closure([]string{"web"}, map[string]string{"postgresql": "redis"}); len(c.Unresolved) != 2 {
		t.Errorf("Unresolved = %+v, want mail and the wrongly bound postgresql", c.Unresolved)
	}
	if c := g.Closure([]string{"web", "redis"}, nil); c.Bound[graph.Edge{Module: "web", Provision: "cache"}] != "redis" {
		t.Errorf("Bound = %v, want the optional cache bound to redis", c.Bound)
	}
}

func TestCyclesAndDependents(t *testing.T) {
	g := graph.New([]graph.Module{
		newModule("a", []string{"pa"}, "pb"), newModule("b", []string{"pb"}, "pc"), newModule("c", []string{"pc"}, "pa"),
		newModule("self", []string{"ps"}, "ps"), newModule("d", []string{"pd"}, "pa"), newModule("e", nil, "pd"),
	})
	if want := [][]string{{"a", "b", "c"}, {"self"}}; !reflect.DeepEqual(g.Cycles(), want) {
		t.Errorf("Cycles = %v, want [[a b c] [self]]", g.Cycles())
	}
	if want := []string{"a", "b", "c", "d", "e"}; !slices.Equal(g.Dependents("a"), want) {
		t.Errorf("Dependents(a) = %v, want a to e", g.Dependents("a"))
	}
	if want := []string{"e"}; !slices.Equal(g.Dependents("d"), want) {
		t.Errorf("Dependents(d) = %v, want e", g.Dependents("d"))
	}
	c := g.Closure([]string{"a"}, nil)
	if slices.Sort(c.Modules); !slices.Equal(c.Modules, []string{"a", "b", "c"}) {
		t.Errorf("closure of a cycle = %v, want [a b c]", c.Modules)
	}
}

// In an acyclic graph, every provider precedes its dependents and Closure is idempotent.
func TestClosureIsOrderedAndClosed(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		n := rapid.IntRange(1, 12).Draw(t, "modules")
		var modules []graph.Module
		for i := range n {
			var requires []string
			for j := range i {
				if rapid.Bool().Draw(t, "edge") {
					requires = append(requires, fmt.Sprintf("p%d", j))
				}
			}
			modules = append(modules, newModule(fmt.Sprintf("m%d", i), []string{fmt.Sprintf("p%d", i)}, requires...))
		}
		g := graph.New(modules)
		c := g.Closure([]string{modules[n-1].Name}, nil)
		for edge, provider := range c.Bound {
			if slices.Index(c.Modules, provider) >= slices.Index(c.Modules, edge.Module) {
				t.Fatalf("provider %s comes after its dependent %s in %v", provider, edge.Module, c.Modules)
			}
		}
		again := g.Closure(c.Modules, nil)
		a, b := slices.Sorted(slices.Values(c.Modules)), slices.Sorted(slices.Values(again.Modules))
		if !slices.Equal(a, b) || len(g.Cycles()) > 0 {
			t.Fatalf("Closure(%v) = %v with cycles %v, want the same modules and no cycles", a, b, g.Cycles())
		}
	})
}

package compose

import (
	"slices"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/protocol/databasetool"
	"github.com/mesh-control/mesh/schema"
)

func TestOptionalProviderYieldsToAUsersProvider(t *testing.T) {
	t.Parallel()
	provider := func(name string, env map[string]string) Manifest {
		return newManifest(name, func(m *schema.Manifest) {
			m.Provides, m.Resources = []schema.Provision{{Name: "redis", Scope: "mesh", Port: 1}}, []schema.Resource{newContainer("server", env)}
		})
	}
	shop := newManifest("shop", func(m *schema.Manifest) { m.Requires = []schema.Requirement{{Name: "redis"}} })
	shipped := provider("mesh-redis", map[string]string{databasetool.Variable: "/mesh-redis"})
	for name, c := range map[string]struct {
		providers []Manifest
		assigned  []Assignment
		want      string
	}{
		"alone":                     {[]Manifest{shipped}, nil, "mesh-redis"},
		"beside a user's":           {[]Manifest{shipped, provider("redis", nil)}, nil, "redis"},
		"assigned, beside a user's": {[]Manifest{shipped, provider("redis", nil)}, []Assignment{{Module: "mesh-redis", Node: "n1"}}, "redis"},
		"a user's with its name":    {[]Manifest{provider("mesh-redis", nil), provider("redis", nil)}, nil, ""},
	} {
		in := newInput([]Node{newNode("n1")}, append(c.assigned, Assignment{Module: "shop", Node: "n1"}), append(c.providers, shop)...)
		modules := Resolve(in.Mesh, "n1").Modules
		placed := modules[slices.IndexFunc(modules, func(p Placed) bool { return p.Assignment.Module == "shop" })]
		if got := placed.Bindings["redis"].Module; got != c.want {
			t.Errorf("%s: provider = %q, want %q", name, got, c.want)
		}
	}
}

func TestExtensionsNeedAProviderThatInstallsThem(t *testing.T) {
	t.Parallel()
	shop := newManifest("shop", func(m *schema.Manifest) {
		m.Requires = []schema.Requirement{{Name: "postgresql", Extensions: &[]string{"vector", "citext", "vector"}}}
	})
	resolve := func(settings map[string]schema.Setting) Placed {
		postgres := newManifest("postgres", func(m *schema.Manifest) {
			m.Provides, m.Settings = []schema.Provision{{Name: "postgresql", Scope: "mesh", Port: 1}}, settings
		})
		modules := Resolve(newInput([]Node{newNode("n1")}, []Assignment{{Module: "shop", Node: "n1"}}, shop, postgres).Mesh, "n1").Modules
		return modules[slices.IndexFunc(modules, func(p Placed) bool { return p.Assignment.Module == "shop" })]
	}
	if blocked := resolve(nil).Blocked; len(blocked) != 1 || !strings.Contains(blocked[0].Remedy, "mesh deploy postgres") {
		t.Errorf("with an older provider, blocked = %+v, want the command that upgrades it", blocked)
	}
	placed := resolve(map[string]schema.Setting{"extensions": {Type: "string", Default: []byte(`""`)}})
	if got := placed.Bindings["postgresql"].Extensions; got != "citext,vector" || len(placed.Blocked) > 0 {
		t.Errorf("extensions = %q, blocked = %+v; want citext,vector", got, placed.Blocked)
	}
}

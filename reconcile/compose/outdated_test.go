package compose

import (
	"testing"

	"github.com/mesh-control/mesh/schema"
)

func TestOutdatedHostGetsOnlyItsUpgrade(t *testing.T) {
	t.Parallel()
	build := func(module, version string) Manifest {
		return newManifest(module, func(m *schema.Manifest) {
			m.Resources = []schema.Resource{newContainer("run", map[string]string{"VERSION": version, "TEXT": "${text}"})}
			m.Settings = map[string]schema.Setting{"text": {Type: "string"}}
		})
	}
	assign := func(module, text string) Assignment {
		return Assignment{Module: module, Node: "n1", Settings: map[string]string{"text": text}}
	}
	for name, test := range map[string]struct {
		edit          func(*Mesh)
		blocked, runs string
	}{
		"unchanged":   {edit: func(*Mesh) {}, runs: "host=1a shop=1a "},
		"upgrade":     {edit: func(m *Mesh) { m.Manifests["host"] = build("host", "2") }, runs: "host=2a shop=1a "},
		"new build":   {edit: func(m *Mesh) { m.Manifests["shop"] = build("shop", "2") }, blocked: "shop:HostOutdated", runs: "host=1a shop=1a "},
		"new setting": {edit: func(m *Mesh) { m.Assignments[1] = assign("shop", "b") }, blocked: "shop:HostOutdated", runs: "host=1a shop=1a "},
		"new module": {
			edit: func(m *Mesh) { m.Assignments = append(m.Assignments, assign("blog", "a")) }, blocked: "blog:HostOutdated", runs: "host=1a shop=1a ",
		},
		"stop": {edit: func(m *Mesh) { m.Stopped = []string{"shop"} }, runs: "host=1a "},
		"rollback": {runs: "host=1a shop=0a ", edit: func(m *Mesh) {
			m.Manifests["shop"] = build("shop", "0")
			m.Reverts = true
		}},
	} {
		t.Run(name, func(t *testing.T) {
			in := newInput([]Node{newNode("n1")}, []Assignment{assign("host", "a"), assign("shop", "a")}, build("host", "1"), build("shop", "1"), build("blog", "1"))
			in.Previous = new(mustCompose(t, in).Declaration)
			in.Mesh.Nodes[0].HostOutdated = true
			test.edit(&in.Mesh)
			out := mustCompose(t, in)
			var runs string
			for _, r := range out.Declaration.Resources {
				runs += schema.ModuleOf(r.ID) + "=" + r.Env["VERSION"] + r.Env["TEXT"] + " "
			}
			if got := blockedReasons(out.Blocked); got != test.blocked || runs != test.runs {
				t.Errorf("blocked = %q, runs = %q; want %q and %q", got, runs, test.blocked, test.runs)
			}
		})
	}
}

func TestEarlierControlPlaneIsHeldBackOnceTheWindowHasClosed(t *testing.T) {
	t.Parallel()
	build := func(module, protocol string) Manifest {
		return newManifest(module, func(m *schema.Manifest) {
			m.Resources = []schema.Resource{newContainer("run", map[string]string{"MESH_PROTOCOL": protocol})}
		})
	}
	assignments := []Assignment{{Module: "builder", Node: "n1"}, {Module: "catalogue", Node: "n1"}, {Module: "controller", Node: "n1"}}
	in := newInput([]Node{newNode("n1")}, assignments, build("builder", ""), build("catalogue", ""), build("controller", "1"))
	for lowest, want := range []string{"", "catalogue:ControlPlaneOutdated", "catalogue:ControlPlaneOutdated controller:ControlPlaneOutdated"} {
		in.Mesh.ControllerProtocol = lowest
		if got := blockedReasons(mustCompose(t, in).Blocked); got != want {
			t.Errorf("from protocol %d: blocked = %q, want %q", lowest, got, want)
		}
	}
}

package compose

import (
	"slices"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/schema"
)

// routedInput assigns one module for each host, named a, b and so on. Each takes its host name from a setting.
func routedInput(hosts ...string) Input {
	node := newNode("n1")
	manifests := []Manifest{newManifest(schema.IngressModule, func(m *schema.Manifest) {
		m.Provides = []schema.Provision{{Name: schema.IngressProvision}}
		m.Resources = []schema.Resource{{ID: "server", Type: schema.TypeService, Exec: "/mesh-ingress"}}
	})}
	var assignments []Assignment
	for i, host := range hosts {
		module := string(rune('a' + i))
		assignments = append(assignments, Assignment{Module: module, Node: "n1", Settings: map[string]string{"host": host}})
		manifests = append(manifests, newManifest(module, func(m *schema.Manifest) {
			m.Settings = map[string]schema.Setting{"host": {Type: "string"}}
			m.Resources = []schema.Resource{newContainer("web", nil)}
			m.Resources[0].Routes = []schema.Route{{Host: "${host}", Port: 80}}
		}))
	}
	return newInput([]Node{node}, assignments, manifests...)
}

func TestRouteAddsIngressBeforeItsContainer(t *testing.T) {
	t.Parallel()
	in := routedInput("a.test")
	got := mustCompose(t, in).Declaration.Resources
	if len(got) != 2 || !got[0].Handover || !slices.Contains(got[1].After, schema.IngressService) || got[1].Routes[0].Host != "a.test" {
		t.Errorf("resources = %+v, want the ingress with handover, then the container for a.test", got)
	}
}

func TestUnusableHostNameHoldsModuleBack(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		hosts string
		state HostName
		want  string
	}{
		{"a.test b.test", HostName{}, ""},
		{"a.test a.test", HostName{}, "b:HostNameTaken"},
		{"a.test a.test", HostName{Claims: []RouteClaim{{"b", "a.test", "/"}}}, "a:HostNameTaken"},
		{"a.test", HostName{SharedWith: []string{"b"}}, "a:HostNameTaken"},
		{"https://a.test ingress.mesh.invalid", HostName{}, "a:RouteInvalid b:RouteInvalid"},
	} {
		in := routedInput(strings.Fields(test.hosts)...)
		in.Mesh.HostNames = map[string]HostName{"a.test": test.state}
		if got := blockedReasons(mustCompose(t, in).Blocked); got != test.want {
			t.Errorf("hosts %s with %+v: blocked = %q, want %q", test.hosts, test.state, got, test.want)
		}
	}
}

func TestStopFirstWarnings(t *testing.T) {
	t.Parallel()
	declare := func(version string, mounts ...schema.Mount) *schema.Declaration {
		r := newContainer("a/web", map[string]string{"VERSION": version})
		r.Routes, r.Mounts = []schema.Route{{Host: "a.test", Port: 80}}, mounts
		return &schema.Declaration{Resources: []schema.Resource{r}}
	}
	volume := schema.Mount{Volume: "data", Target: "/data"}
	for name, test := range map[string]struct {
		before, after *schema.Declaration
		want          int
	}{
		"first push":     {nil, declare("1", volume), 0},
		"unchanged":      {declare("1", volume), declare("1", volume), 0},
		"stateless":      {declare("1"), declare("2"), 0},
		"volume":         {declare("1", volume), declare("2", volume), 1},
		"volume removed": {declare("1", volume), declare("2"), 1},
	} {
		if got := StopFirstWarnings(test.before, test.after); len(got) != test.want {
			t.Errorf("%s: warnings = %v, want %d", name, got, test.want)
		}
		for _, change := range Diff(test.before, test.after) {
			if want := test.want > 0; change.Interrupts != want {
				t.Errorf("%s: interrupts = %t, want %t", name, change.Interrupts, want)
			}
		}
	}
}

func TestTakenHostNameSaysHowToPassItOn(t *testing.T) {
	mesh := Mesh{HostNames: map[string]HostName{"a.test": {Claims: []RouteClaim{{"old", "a.test", "/"}}}}}
	const want = "if new replaces old, free the name: mesh stop old && mesh domain rm old a.test; otherwise use another"
	if got := mesh.CheckRouteClaim(RouteClaim{"new", "a.test", "/"}, nil).Remedy; !strings.HasPrefix(got, want) {
		t.Errorf("remedy = %q, want %q", got, want)
	}
}

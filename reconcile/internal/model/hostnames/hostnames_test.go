package hostnames

import (
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/schema"
)

const host = "www.example.test"

func routed(routes ...schema.Route) compose.Manifest {
	return compose.Manifest{Document: schema.Manifest{Resources: []schema.Resource{{ID: "web", Type: schema.TypeContainer, Routes: routes}}}}
}

func TestOnlyDroppedClaimsPassWithinAnEnvironment(t *testing.T) {
	t.Parallel()
	root := schema.Route{Host: host, Port: 80}
	docs := schema.Route{Host: host, Path: "/docs", Port: 80}
	keepsDocs := func(m *compose.Mesh, sharedWith ...string) {
		m.Manifests["old"] = routed(docs)
		name := m.HostNames[host]
		name.Claims = append(name.Claims, compose.RouteClaim{Module: "old", Host: host, Path: docs.Prefix()})
		name.SharedWith = sharedWith
		m.HostNames[host] = name
	}
	for name, test := range map[string]struct {
		edit   func(*compose.Mesh)
		passes bool
	}{
		"dropped":        {edit: func(*compose.Mesh) {}, passes: true},
		"still declared": {edit: func(m *compose.Mesh) { m.Manifests["old"] = routed(root) }},
		"pinned on one node": {edit: func(m *compose.Mesh) {
			m.Assignments = append(m.Assignments, compose.Assignment{Module: "old", Node: "n2", Pinned: new(routed(root))})
		}},
		"stopped":                    {edit: func(m *compose.Mesh) { m.Stopped = []string{"old"} }},
		"another path stays":         {edit: func(m *compose.Mesh) { keepsDocs(m) }},
		"another shared path stays":  {edit: func(m *compose.Mesh) { keepsDocs(m, "old", "new") }, passes: true},
		"from production to staging": {edit: func(m *compose.Mesh) { m.Environments = map[string]api.Environment{"new": {Name: "staging"}} }},
		"within staging": {passes: true, edit: func(m *compose.Mesh) {
			m.Environments = map[string]api.Environment{"old": {Name: "staging"}, "new": {Name: "staging"}}
		}},
		"added with mesh domain add": {edit: func(m *compose.Mesh) {
			m.HostNames[host] = compose.HostName{Owner: "old", Claims: m.HostNames[host].Claims}
		}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			taker := compose.Assignment{Module: "new", Node: "n2"}
			mesh := compose.Mesh{
				Nodes:       []compose.Node{{Name: "n1"}, {Name: "n2"}},
				Assignments: []compose.Assignment{{Module: "old", Node: "n1"}, taker},
				Manifests:   map[string]compose.Manifest{"old": routed(), "new": routed(root)},
				HostNames:   map[string]compose.HostName{host: {Claims: []compose.RouteClaim{{Module: "old", Host: host, Path: root.Prefix()}}}},
			}
			test.edit(&mesh)
			mesh.HostNames = WithoutDropped(mesh, []compose.Assignment{taker})
			if blocked := compose.CheckRoutes(mesh, taker); (len(blocked) == 0) != test.passes {
				t.Errorf("blocked = %+v, want the name to pass: %t", blocked, test.passes)
			}
		})
	}
}

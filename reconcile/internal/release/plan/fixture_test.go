package plan_test

import (
	"strconv"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/internal/model/parts"
	"github.com/mesh-control/mesh/reconcile/internal/release/plan"
	"github.com/mesh-control/mesh/schema"
)

// setOf returns a node's parts from a list such as "db=1 shop=2+job shop@n1". A module has a container, and with "+job" a release job.
// MODULE@NODE is a grant at db.
func setOf(t *testing.T, node, list string) parts.Set {
	t.Helper()
	d := compose.Empty(node)
	for item := range strings.FieldsSeq(list) {
		if consumer, on, isGrant := strings.Cut(item, "@"); isGrant {
			id := schema.GrantID{Provider: "db", Provision: "sql", Consumer: consumer, Node: on}
			d.Resources = append(d.Resources, schema.Resource{ID: id.String(), Type: schema.TypeFile, Path: "/grants/" + item})
			continue
		}
		item, hasJob := strings.CutSuffix(item, "+job")
		item, port, hasPort := strings.Cut(item, ":")
		module, version, _ := strings.Cut(item, "=")
		d.Modules[module] = module + version
		run := schema.Resource{ID: module + "/run", Type: schema.TypeContainer, Image: version}
		if hasPort {
			number, _ := strconv.Atoi(port)
			run.Ports = []schema.Port{{Host: number, Container: 80}}
		}
		d.Resources = append(d.Resources, run)
		if hasJob {
			d.Resources = append(d.Resources, schema.Resource{ID: module + "/migrate", Type: schema.TypeJob, When: schema.WhenRelease})
		}
	}
	s, err := parts.Split(d, nil)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// nodeLists has the lists for [setOf] by node: its applied modules, an arrow, and its wanted ones.
type nodeLists map[string]string

func (lists nodeLists) mesh(t *testing.T) plan.Mesh {
	t.Helper()
	mesh := plan.Mesh{Nodes: map[string]parts.Node{}}
	for name, list := range lists {
		sent, wanted, _ := strings.Cut(list, "->")
		n := parts.Node{Node: name}.AfterSending(setOf(t, name, sent), 1, 1, nil)
		n.Hash = n.Join().Hash
		n.Wanted = setOf(t, name, wanted)
		n.WantedHash = n.Wanted.Join().Hash
		mesh.Nodes[name] = n.WithReport(schema.Report{Node: name, Epoch: 1, Seen: 1, Applied: 1, Outcome: api.NodeApplied})
	}
	return mesh
}

// desiredOf binds shop to the node that should have db, if there is one.
func desiredOf(mesh plan.Mesh) map[string]plan.Desired {
	providers := map[string][]plan.Provider{}
	for name, n := range mesh.Nodes {
		if n.Wanted.Has("db") {
			providers["shop"] = []plan.Provider{{Module: "db", Node: name, Grants: true}}
		}
	}
	desired := map[string]plan.Desired{}
	for name, n := range mesh.Nodes {
		d := plan.Desired{Set: n.Wanted, Blocked: n.Blocked}
		if n.Wanted.Has("shop") {
			d.Providers = providers
		}
		desired[name] = d
	}
	return desired
}

func editNode(mesh *plan.Mesh, name string, edit func(*parts.Node)) {
	n := mesh.Nodes[name]
	edit(&n)
	mesh.Nodes[name] = n.WithReport(n.Report)
}

func reasonsOf(blocked []api.Blocked) string {
	var all []string
	for _, b := range blocked {
		all = append(all, b.Module+" "+b.Reason)
	}
	return strings.Join(all, ", ")
}

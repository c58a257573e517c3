package routing_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/schema"
)

func TestLongStoppedModuleKeepsItsNamesAndCertificate(t *testing.T) {
	m := newMesh(t)
	m.deploy(schema.IngressModule, "n2", "n3")
	m.build("shop", shopHost, "")
	added := api.Domain{Module: "shop", Host: "www.example.test"}
	reconciletest.Do(m.Mesh, api.DomainAdd, added)
	m.deploy("shop", "n1")
	root := m.routeCA()
	serial := m.mustServe(shopHost, root)
	setStopped := func(stopped bool) {
		m.finish(reconciletest.Do(m.Mesh, api.ReleaseStart, api.ReleaseIn{Module: "shop", Kind: api.ReleaseScale, Stopped: &stopped}))
	}
	awaitRoutes := func(want string) {
		t.Helper()
		m.await("the routes are "+want, func() bool {
			var got []string
			for _, r := range reconciletest.Do(m.Mesh, api.RouteList, api.None{}).Routes {
				got = append(got, fmt.Sprintf("%s %v %t", r.Host, r.Nodes, r.Stopped))
			}
			return strings.Join(got, ", ") == want
		})
	}

	setStopped(true)
	m.prune()
	for _, n := range m.nodes[:2] {
		_, err := n.get(shopHost, root)
		wantError(t, err, `503 Service Unavailable "The application is down for maintenance.`)
	}
	m.build("other", shopHost, "")
	_, err := api.AssignmentAdd.Do(t.Context(), m.Mesh, api.AssignIn{Module: "other", Node: "n3"})
	wantError(t, err, "belongs to shop")

	t.Log("a removed name is free at once, and the others follow the module to another node")
	reconciletest.Do(m.Mesh, api.DomainRemove, added)
	awaitRoutes(shopHost + " [n1] true")
	reconciletest.Do(m.Mesh, api.AssignmentRemove, api.UnassignIn{Module: "shop", Node: "n1"})
	m.deploy("shop", "n2")
	awaitRoutes(shopHost + " [n2] true")

	t.Log("the name, its page and its certificate also outlive the module's last node")
	reconciletest.Do(m.Mesh, api.AssignmentRemove, api.UnassignIn{Module: "shop", Node: "n2"})
	m.finish(reconciletest.Do(m.Mesh, api.ReleaseStart, api.ReleaseIn{Module: "shop", Kind: api.ReleaseScale}))
	awaitRoutes(shopHost + " [] true")
	m.prune()
	_, err = api.AssignmentAdd.Do(t.Context(), m.Mesh, api.AssignIn{Module: "other", Node: "n3"})
	wantError(t, err, "belongs to shop")
	m.build("blog", "blog.example.test", "")
	m.deploy("blog", "n3") // waits until every ingress has the new table
	_, err = m.nodes[2].get(shopHost, root)
	wantError(t, err, "down for maintenance")
	m.remove("blog")
	m.deploy("shop", "n2")
	awaitRoutes(shopHost + " [n2] true")

	setStopped(false)
	awaitRoutes(shopHost + " [n2] false")
	if got := m.mustServe(shopHost, root); got != serial {
		t.Errorf("certificate after the start = %s, want %s", got, serial)
	}
	setStopped(true)
	reconciletest.Do(m.Mesh, api.DomainRemove, api.Domain{Module: "shop", Host: shopHost})
	m.deploy("other", "n3")
	m.finish(reconciletest.Do(m.Mesh, api.ReleaseStart, api.ReleaseIn{Module: "other", Kind: api.ReleaseScale, Stopped: new(true)}))
	m.remove("other")
}

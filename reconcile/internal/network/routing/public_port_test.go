package routing_test

import (
	"strings"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/schema"
)

func TestClientsAreSentToTheProxysPort(t *testing.T) {
	m := newMesh(t, "n1")
	m.serveController("n1")
	reconciletest.Do(m.Mesh, api.AssignmentAdd, api.AssignIn{
		Module: schema.IngressModule, Node: "n1", Settings: map[string]string{"pass-controller": "true", "https-port": "7483", "public-port": "443"},
	})
	m.build("shop", shopHost, "")
	m.deploy("shop", "n1")
	m.AwaitWork()
	const url = "https://" + shopHost
	listed := reconciletest.Do(m.Mesh, api.RouteList, api.None{})
	if len(listed.Ingresses) != 1 || !strings.HasSuffix(listed.Ingresses[0].Address, ":443") || strings.TrimSuffix(listed.Routes[0].URL, "/") != url {
		t.Errorf("routes = %+v, want %s through port 443", listed, url)
	}
	mesh := must(inventory.Mesh(t.Context(), m.Pool)).Indexed()
	if got := mesh.URL("shop", mesh.Manifests["shop"].Document); got != url {
		t.Errorf("${route.url} = %s, want %s", got, url)
	}
	if local, _, err := inventory.ControllerIngressAddresses(t.Context(), m.Pool); len(local) != 1 || !strings.HasSuffix(local[0], ":443") {
		t.Errorf("addresses for joining nodes = %v, %v; want port 443", local, err)
	}
}

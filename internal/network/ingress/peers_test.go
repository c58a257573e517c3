package ingress

import (
	"fmt"
	"testing"

	"github.com/mesh-control/mesh/internal/network/ingress/control"
	"github.com/mesh-control/mesh/internal/pki"
)

func TestOnlyPeersGetTheSummary(t *testing.T) {
	t.Parallel()
	nodes := startMesh(t, 2)
	nodes[1].table.Version, nodes[1].table.Superseded = 7, []string{"n0"}
	nodes[1].sendTable()
	table := nodes[0].table
	got, err := table.FetchSummary(t.Context(), table.Peers[1])
	expect(t, "summary", fmt.Sprint(got, err), "{7 [n0]} <nil>")

	for _, table.Identity = range []control.Certificate{issue(testCA, shop), issue(must(pki.NewCA("other")), control.PeerName)} {
		if got, err := table.FetchSummary(t.Context(), table.Peers[1]); err == nil {
			t.Errorf("a client with a certificate for %s got %v", table.Identity.Hosts, got)
		}
	}
}

func TestControllersAndModulesNeverGetEachOthersRequests(t *testing.T) {
	t.Parallel()
	controller := control.ControllerPeer("n0")
	ps := &peers{byNode: map[string]*peer{}}
	for _, name := range []string{"n1", controller} {
		ps.byNode[name] = &peer{Node: name}
	}
	for listed, want := range map[string]string{"n2": "n1", controller: controller} {
		if got := ps.candidates([]string{listed}); len(got) != 1 || got[0].Node != want {
			t.Errorf("%d candidates for a route on %s, want only %s", len(got), listed, want)
		}
	}

	stale := newBackend(control.Backend{ID: shopID, Routes: []control.Route{{Host: shop, Port: 1}, {Host: shop, Path: "/signin", Port: 1}}}, defaultTimeouts)
	all := buildRoutes([]control.MeshRoute{{Host: shop, Nodes: []string{controller}}}, []*backend{stale}, conditions{})
	expect(t, "local replicas for the dashboard", len(all.match(shop, "/signin").local), 0)
}

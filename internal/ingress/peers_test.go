package ingress

import (
	"fmt"
	"testing"

	"github.com/mesh-control/mesh/internal/ingress/control"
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

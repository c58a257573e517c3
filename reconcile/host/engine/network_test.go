package engine

import (
	"context"
	"testing"

	"github.com/moby/moby/client"

	"github.com/mesh-control/mesh/internal/engineread"
	"github.com/mesh-control/mesh/internal/test/testenv"
)

func TestMain(m *testing.M) { testenv.Run(m) }

// Older Docker versions allow several networks with the same name. The name is then ambiguous, so the host
// must remove the duplicates.
func TestEnsureNetworkRemovesDuplicates(t *testing.T) {
	e, err := Open(testenv.Engine(t))
	if err != nil {
		t.Fatal(err)
	}
	const name = "mesh.twice.net0"
	labels := map[string]string{"mesh.test": t.Name()}
	t.Cleanup(func() {
		_, _ = e.RemoveNetworks(context.Background(), labels, nil)
		_ = e.cli.Close()
	})
	for range 2 {
		if _, err := e.cli.NetworkCreate(t.Context(), name, client.NetworkCreateOptions{Driver: "bridge", Labels: labels}); err != nil {
			t.Skipf("this engine makes one of each name: %v", err)
		}
	}
	for range 2 { // the first call removes the duplicate network; the second must change nothing
		if err := e.ensureNetwork(t.Context(), name, labels); err != nil {
			t.Error(err)
		}
	}
	found, err := engineread.List(t.Context(), e.cli.NetworkList, client.NetworkListOptions{Filters: labelFilters(labels)})
	if err != nil || len(found.Items) != 1 {
		t.Errorf("networks = %d, %v; want 1", len(found.Items), err)
	}
}

package registry_test

import (
	"testing"
	"time"

	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/registry/registrytest"
)

func TestOrphansAreCollectedEarlyUnlessAPublisherUsesThem(t *testing.T) {
	t.Parallel()
	store := registrytest.Start(t)
	client := store.Client(t)
	must(newBuiltModule(t).publish(t.Context(), client))
	contents, _, err := client.Contents(t.Context(), "modules/web/server")
	if err != nil {
		t.Fatal(err)
	}
	deleteAllManifests(t, client)
	collect := func(orphanGrace time.Duration) registry.Collected {
		result := registry.Collection{Running: true}
		for result.Running {
			result = must(client.CollectOrphans(t.Context(), grace, orphanGrace, false, result.ID))
		}
		return result.Collected
	}
	if got := collect(time.Hour); got.Blobs != 0 {
		t.Errorf("within the orphans' grace period: %+v, want nothing collected", got)
	}
	if !must(client.HasBlob(t.Context(), contents[0].Repository, contents[0].Blobs[0].Digest)) {
		t.Fatal("the blob is already gone")
	}
	if got := collect(0); got.Blobs == 0 || got.Young != 2 {
		t.Errorf("collected %+v, want all but the blob that a publisher has used, and the empty one that no manifest referenced", got)
	}
}

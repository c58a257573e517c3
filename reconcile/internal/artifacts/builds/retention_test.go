package builds_test

import (
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/artifacts/builds"
)

// A build request must wait while retention deletes from the registry, or the build could reuse content that
// is being deleted.
func TestBuildRequestWaitsForDeletionBatch(t *testing.T) {
	m := newMesh(t)
	m.Source("web", "1")
	requestErr := make(chan error, 1)
	m.Transact(func(tx pgx.Tx) error {
		if err := builds.HoldRequests(t.Context(), tx); err != nil {
			return err
		}
		go func() {
			_, err := api.BuildRequest.Do(t.Context(), m, api.BuildRequestIn{Behind: true})
			requestErr <- err
		}()
		waitUntil(t, "the request waits", func() bool {
			var waits bool
			err := m.Pool.QueryRow(t.Context(), `
SELECT EXISTS (SELECT FROM pg_locks WHERE locktype = 'advisory' AND NOT granted
  AND database = (SELECT oid FROM pg_database WHERE datname = current_database()))`).Scan(&waits)
			return err == nil && waits
		})
		found, err := builds.ModulesBeingBuilt(t.Context(), tx, m.Host.Context().Clock.Now())
		if len(found) != 0 {
			t.Errorf("modules being built = %v, want none", found)
		}
		return err
	})
	if err := <-requestErr; err != nil {
		t.Fatal(err)
	}
	if listed := mustCall(m, api.BuildList, api.BuildListIn{}).Builds; len(listed) != 1 {
		t.Errorf("builds = %+v, want one", listed)
	}
}

package builds_test

import (
	"slices"
	"testing"

	"github.com/mesh-control/mesh/catalogue"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/schema"
)

func TestBrokenCommitsAndTheirRevertPublishOneEventEach(t *testing.T) {
	m := newMesh(t)
	m.Hold(buildResult(newManifest("web", "1", withCurrentRecipe)))
	m.StartBuilder("b", func(job schema.Job) *schema.Result { return failedResult(job, "no compiler") })
	var want []string
	expect := func(event, version, message string) {
		t.Helper()
		want = append(want, event+" "+reconciletest.Hex40("web"+version)+message)
		var got []string
		waitUntil(t, event+" is published", func() bool {
			err := m.Pool.QueryRow(t.Context(), `
WITH hurry AS (UPDATE mesh.work SET due = mesh.mesh_now() WHERE kind = 'build.source-events')
SELECT ARRAY(SELECT concat(type, ' ', data->>'commit', data->>'message') FROM mesh.outbox WHERE type LIKE 'build.%' ORDER BY id)`).Scan(&got)
			if err != nil {
				t.Fatal(err)
			}
			return len(got) >= len(want)
		})
		if !slices.Equal(got, want) {
			t.Fatalf("events = %q, want %q", got, want)
		}
	}
	m.Source("web", "2")
	mustCall(m, api.BuildRequest, api.BuildRequestIn{Behind: true})
	expect("build.failed", "2", "no compiler")

	m.Source("web", "3")
	m.SetSourceError("web", catalogue.StateInvalid, "module.json:1: no name")
	expect("build.failed", "3", "module.json:1: no name")

	m.SetSourceError("web", catalogue.StateOK, "")
	m.Source("web", "1")
	if _, err := m.Pool.Exec(t.Context(), `UPDATE catalogue.sources SET seen_at = mesh.mesh_now()`); err != nil {
		t.Fatal(err)
	}
	expect("build.recovered", "1", "")
}

package builds_test

import (
	"strings"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
)

func TestDoctorReportsOldBuildsWhoseImageHasChanged(t *testing.T) {
	m := newMesh(t)
	m.AddNode("n1")
	used, newer := reconciletest.Digest("used"), reconciletest.Digest("newer")
	m.Source("web", "1")
	m.RecordBuilds(upstreamManifest(used))
	m.Assign("web", "n1")
	for _, c := range []struct {
		name, digest string
		days         int
		fix          string
	}{
		{"an old build of the current image", used, 100, ""},
		{"a recent build", newer, 29, ""},
		{"an old build", newer, 32, "mesh deploy web"},
	} {
		t.Run(c.name, func(t *testing.T) {
			_, err := m.Pool.Exec(t.Context(), `
WITH aged AS (UPDATE mesh.manifests SET recorded_at = now() - make_interval(days => $3))
INSERT INTO mesh.upstreams (reference, digest, looked_at) VALUES ($1, $2, now()) ON CONFLICT (reference) DO UPDATE SET digest = $2, looked_at = now()`,
				tag, c.digest, c.days)
			if err != nil {
				t.Fatal(err)
			}
			var fix string
			for _, f := range mustCall(m, api.SystemSelfCheck, api.None{}).Findings {
				if f.Check == "builds.old-images" && strings.Contains(f.Message, tag) {
					fix += f.Fix
				}
			}
			if fix != c.fix {
				t.Errorf("fix = %q, want %q", fix, c.fix)
			}
		})
	}
}

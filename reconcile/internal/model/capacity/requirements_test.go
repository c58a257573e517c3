package capacity_test

import (
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

func TestPlacementNeedsPlatformCommonToAllArtifacts(t *testing.T) {
	t.Parallel()
	m := newMesh(t, nil)
	m.addNode("amd", 0, nil)
	m.addNode("arm", 0, func(r *schema.Report) { r.Agent.Platform = "linux/arm64" })
	build := func(server ...string) {
		m.recordBuild("web", func(d *schema.Manifest) {
			d.Artifacts = map[string]schema.Built{"server": {Platforms: server}, "worker": {Platforms: []string{"linux/arm64"}}, "files": {}}
		})
	}
	build("linux/amd64")
	r := mustCall(m, api.PlacementPut, api.PlaceIn{Module: "web"}).Reservations[0]
	expectEqual(t, "reason", r.Reason, "the artifacts of web have no platform in common: build them for the same platform")
	build("linux/amd64", "linux/arm64/v8")
	expectEqual(t, "nodes", m.assignedNodes("web"), []string{"arm"})
}

package restore

import (
	"slices"
	"testing"

	"github.com/mesh-control/mesh/catalogue"
	"github.com/mesh-control/mesh/reconcile/api"
)

func TestRestoreRebuildsOnlyLostModulesOfMesh(t *testing.T) {
	t.Parallel()
	lost := api.Reason{Code: catalogue.ArtifactsLost}
	got := lostModules([]api.ModuleStatus{
		{Module: "postgres", Repository: "mesh.git", Reasons: []api.Reason{lost}},
		{Module: "controller", Repository: "mesh.git"},
		{Module: "ingress", Repository: "mesh.git", Reasons: []api.Reason{{Code: catalogue.SourceChanged}, lost}},
		{Module: "resolver", Repository: "mesh.git", Reasons: []api.Reason{lost, {Code: catalogue.Suspended}}},
		{Module: "shop", Repository: "shop.git", Reasons: []api.Reason{lost}},
	}, "mesh.git")
	if want := []string{"postgres", "ingress"}; !slices.Equal(got, want) {
		t.Errorf("modules to rebuild = %v, want %v", got, want)
	}
}

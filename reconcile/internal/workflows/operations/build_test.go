package operations

import (
	"slices"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
)

func TestUnbuiltDependencies(t *testing.T) {
	t.Parallel()
	unbuilt := api.ModuleStatus{State: "behind"}
	modules := map[string]api.ModuleStatus{
		"postgres": unbuilt, "network": unbuilt, "mail": unbuilt, "redis": unbuilt, "valkey": unbuilt,
		"postgres-staging": {State: "behind", Environment: "staging"},
		"ingress":          {State: "behind", Digest: "old", Nodes: []string{"n1"}},
	}
	got := unbuiltDependencies("shop", []api.GraphEdge{
		{Module: "shop", Providers: []string{"postgres", "postgres-staging"}},
		{Module: "shop", Providers: []string{"ingress"}},
		{Module: "shop", Providers: []string{"mail"}, Optional: true},
		{Module: "shop", Providers: []string{"redis", "valkey"}},
		{Module: "postgres", Providers: []string{"network"}},
		{Module: "network", Providers: []string{"postgres"}},
	}, modules)
	if want := []string{"postgres", "network"}; !slices.Equal(got, want) {
		t.Errorf("dependencies = %v, want %v", got, want)
	}
}

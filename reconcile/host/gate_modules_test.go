package host

import (
	"maps"
	"slices"
	"testing"

	"github.com/mesh-control/mesh/reconcile/host/engine"
	"github.com/mesh-control/mesh/schema"
)

func TestModulesWithData(t *testing.T) {
	t.Parallel()
	writable := []schema.Mount{{Volume: "data", Target: "/data"}}
	resources := []schema.Resource{
		{ID: "report/server", After: []string{"shop/server"}},
		{ID: "shop/server"},
		{ID: "postgres/server", Mounts: writable},
		{ID: "postgres/grant.postgresql.shop.n1.1"},
		{ID: "postgres/grant.postgresql.elsewhere.n2.1"},
		{ID: "page/server", Mounts: []schema.Mount{{Source: "/srv", Target: "/srv", ReadOnly: true}}, After: []string{"ingress/server"}},
		{ID: "ingress/server", Type: schema.TypeService},
		{ID: "ingress/state", Type: schema.TypeDirectory},
		{ID: "registry/server", Mounts: writable},
		{ID: "native/server", Type: schema.TypeService},
		{ID: "native/state", Type: schema.TypeDirectory},
	}
	removed := engine.Container{Labels: map[string]string{engine.LabelModule: "removed"}, Mounts: []engine.Mount{{Writable: true}}}
	got := slices.Sorted(maps.Keys(modulesWithData(resources, []engine.Container{removed})))
	if want := []string{"native", "postgres", "removed", "report", "shop"}; !slices.Equal(got, want) {
		t.Errorf("modules = %q, want %q", got, want)
	}
}

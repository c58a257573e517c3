package compose

import (
	"slices"
	"testing"

	"github.com/mesh-control/mesh/schema"
)

func TestOnlyAnotherModulesInternalNetworkNeedsAGrant(t *testing.T) {
	t.Parallel()
	manifest := schema.Manifest{Module: "shop", Compose: &schema.BuiltCompose{}, Resources: []schema.Resource{
		{ID: "db", Type: schema.TypeContainer, Networks: []string{"shop:internal", "shop.back:internal", "blog:internal"}},
	}}
	if got, want := NeededGrants(manifest), []string{"network:blog:internal"}; !slices.Equal(got, want) {
		t.Errorf("grants = %q, want %q", got, want)
	}
}

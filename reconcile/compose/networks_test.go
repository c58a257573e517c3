package compose

import (
	"slices"
	"testing"

	"github.com/mesh-control/mesh/schema"
)

func TestInternalNetworkIsSentOnlyToAHostThatIsolatesIt(t *testing.T) {
	t.Parallel()
	resources := []schema.Resource{{Networks: []string{"front", "back:internal"}}}
	node := Node{Capabilities: []string{schema.CapabilityReleases}}
	if got, want := node.unsupportedFields(resources), []string{"internal networks"}; !slices.Equal(got, want) {
		t.Errorf("unsupported by an old host = %q, want %q", got, want)
	}
	node.Capabilities = append(node.Capabilities, schema.CapabilityInternalNetworks)
	if got := node.unsupportedFields(resources); got != nil {
		t.Errorf("unsupported by a new host = %q, want none", got)
	}
}

func TestOnlyAnotherModulesInternalNetworkNeedsAGrant(t *testing.T) {
	t.Parallel()
	manifest := schema.Manifest{Module: "shop", Compose: &schema.BuiltCompose{}, Resources: []schema.Resource{
		{ID: "db", Type: schema.TypeContainer, Networks: []string{"shop:internal", "shop.back:internal", "blog:internal"}},
	}}
	if got, want := NeededGrants(manifest), []string{"network:blog:internal"}; !slices.Equal(got, want) {
		t.Errorf("grants = %q, want %q", got, want)
	}
}

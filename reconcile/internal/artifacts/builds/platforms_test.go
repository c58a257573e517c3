package builds

import (
	"slices"
	"testing"

	"github.com/mesh-control/mesh/catalogue"
	"github.com/mesh-control/mesh/schema"
)

func TestDefaultPlatforms(t *testing.T) {
	t.Parallel()
	one, both := []string{"linux/amd64"}, []string{"linux/amd64", "linux/arm64"}
	built := func(digest string, platforms []string) schema.Built {
		return schema.Built{Digest: digest, Platforms: platforms, Upstream: &schema.BuiltUpstream{Reference: "db:1", Digest: "whole"}}
	}
	for name, c := range map[string]struct {
		built              schema.Built
		moved              []catalogue.Moved
		named, nodes, want []string
		rebuild            bool
	}{
		"first build":          {nodes: one, want: one},
		"named in module.json": {named: both, nodes: one},
		"copied whole before":  {built: built("whole", both), nodes: one},
		"tag moved":            {built: built("whole", both), moved: []catalogue.Moved{{Reference: "db:1"}}, nodes: one, want: one},
		"another tag moved":    {built: built("whole", both), moved: []catalogue.Moved{{Reference: "web:1"}}, nodes: one},
		"node added":           {built: built("reduced", one), nodes: both, want: both, rebuild: true},
		"node removed":         {built: built("reduced", both), nodes: one, want: both},
	} {
		m := moduleBuildState{
			document: &schema.Module{Artifacts: map[string]schema.Artifact{"db": {Kind: schema.KindUpstream, Reference: "db:1", Platforms: c.named}}},
			manifest: &catalogue.ManifestFacts{Moved: c.moved}, artifacts: map[string]schema.Built{"db": c.built},
		}
		if got, rebuild := m.defaultUpstreamPlatforms(c.nodes); !slices.Equal(got, c.want) || rebuild != c.rebuild {
			t.Errorf("%s: got %v, %t, want %v, %t", name, got, rebuild, c.want, c.rebuild)
		}
	}
}

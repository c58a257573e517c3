package compose

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/schema"
)

func TestExtraDatabasesNeedAProviderThatSupportsThem(t *testing.T) {
	t.Parallel()
	shop := newManifest("shop", func(m *schema.Manifest) {
		m.Requires = []schema.Requirement{{Name: "postgresql", Databases: &[]string{"queue", "cache"}}}
	})
	for _, c := range []struct{ wishes, blocked, extras string }{
		{"", "mesh deploy postgres", ""},
		{"collation,databases", "[]", "cache,queue"},
	} {
		postgres := newManifest("postgres", func(m *schema.Manifest) {
			m.Provides = []schema.Provision{{Name: "postgresql", Scope: "mesh", Port: 1}}
			m.Resources = []schema.Resource{newContainer("provisioner", map[string]string{"MESH_GRANT_WISHES": c.wishes})}
		})
		node := newNode("n1")
		modules := Resolve(newInput([]Node{node}, []Assignment{{Module: "shop", Node: "n1"}}, shop, postgres).Mesh, "n1").Modules
		placed := modules[slices.IndexFunc(modules, func(p Placed) bool { return p.Assignment.Module == "shop" })]
		if b := placed.Bindings["postgresql"]; b.ExtraDatabases != c.extras || b.ICU != (c.extras != "") || !strings.Contains(fmt.Sprint(placed.Blocked), c.blocked) {
			t.Errorf("binding = %+v, blocked = %+v; want %+v", b, placed.Blocked, c)
		}
	}
}

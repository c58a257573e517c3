package compose

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/schema"
)

func TestExtraDatabasesNeedAProviderAndHostThatSupportThem(t *testing.T) {
	t.Parallel()
	shop := newManifest("shop", func(m *schema.Manifest) {
		m.Requires = []schema.Requirement{{Name: "postgresql", Databases: &[]string{"queue", "cache"}}}
	})
	for _, c := range []struct{ wishes, capability, blocked, extras string }{
		{"", schema.CapabilityExtraDatabases, "mesh deploy postgres", ""},
		{"collation,databases", "other", "too old to back up", ""},
		{"collation,databases", schema.CapabilityExtraDatabases, "[]", "cache,queue"},
	} {
		postgres := newManifest("postgres", func(m *schema.Manifest) {
			m.Provides = []schema.Provision{{Name: "postgresql", Scope: "mesh", Port: 1}}
			m.Resources = []schema.Resource{newContainer("provisioner", map[string]string{"MESH_GRANT_WISHES": c.wishes})}
		})
		node := newNode("n1")
		node.Capabilities = append(node.Capabilities, c.capability)
		modules := Resolve(newInput([]Node{node}, []Assignment{{Module: "shop", Node: "n1"}}, shop, postgres).Mesh, "n1").Modules
		placed := modules[slices.IndexFunc(modules, func(p Placed) bool { return p.Assignment.Module == "shop" })]
		if b := placed.Bindings["postgresql"]; b.ExtraDatabases != c.extras || b.ICU != (c.extras != "") || !strings.Contains(fmt.Sprint(placed.Blocked), c.blocked) {
			t.Errorf("binding = %+v, blocked = %+v; want %+v", b, placed.Blocked, c)
		}
	}
}

func TestOlderHostGetsNoDerivedReference(t *testing.T) {
	t.Parallel()
	old := Node{Capabilities: []string{schema.CapabilityReleases}}
	for field, want := range map[string]int{"url": 0, "jdbc-url": 1, "queue.url": 1} {
		r := schema.Resource{Env: map[string]string{"URL": "${provision.mysql." + field + "}"}, Secrets: map[string]schema.Sealed{"provision.mysql": {}}}
		if got := old.unsupportedFields([]schema.Resource{r}); len(got) != want {
			t.Errorf("%s: unsupported = %q, want %d", field, got, want)
		}
	}
}

package effects

import (
	"slices"
	"testing"

	"github.com/mesh-control/mesh/reconcile/internal/protocol/portaccess"
	"github.com/mesh-control/mesh/schema"
)

func TestPlanNamesThePortsThatClose(t *testing.T) {
	t.Parallel()
	declare := func(access portaccess.Ports) *schema.Declaration {
		return &schema.Declaration{Node: "n1", Resources: []schema.Resource{
			{ID: "shop/search", Type: schema.TypeContainer, Ports: []schema.Port{{Container: 7700}}, Labels: access.Label(nil)},
		}}
	}
	port := []portaccess.Server{{Port: 7700}}
	unguarded, public, internal := declare(portaccess.Ports{}), declare(portaccess.Ports{Public: port}), declare(portaccess.Ports{Internal: port})
	closes := []string{"port 7700/tcp of shop/search closes to machines outside the mesh"}
	for name, c := range map[string]struct {
		before, after *schema.Declaration
		want          []string
	}{
		"new":                 {&schema.Declaration{}, internal, nil},
		"unchanged":           {internal, internal, nil},
		"opened":              {internal, public, nil},
		"public to internal":  {public, internal, closes},
		"earlier to internal": {unguarded, internal, closes},
		"earlier to public":   {unguarded, public, []string{"port 7700/tcp of shop/search closes if the firewall of n1 denies it"}},
	} {
		t.Run(name, func(t *testing.T) {
			var got []string
			_, warnings := diffDeclarations(c.before, c.after)
			for _, w := range warnings {
				got = append(got, w.Message)
			}
			if !slices.Equal(got, c.want) {
				t.Errorf("warnings = %q, want %q", got, c.want)
			}
		})
	}
}

package isolation

import (
	"strings"
	"testing"

	"github.com/mesh-control/mesh/schema"
)

func TestChangeRefusesWhatReachesBeyondTheModule(t *testing.T) {
	const data = "/var/lib/mesh/shop/project/data"
	project := func() schema.Manifest {
		return schema.Manifest{Module: "shop", Compose: &schema.BuiltCompose{}, Resources: []schema.Resource{{
			ID: "web", Type: schema.TypeContainer, Networks: []string{"shop"}, Mounts: []schema.Mount{{Source: data, Target: "/data"}},
			Ports: []schema.Port{{Container: 22, Host: 2222}}, Labels: map[string]string{"team": "shop"},
		}, {ID: "data", Type: schema.TypeDirectory, Path: data}}}
	}
	mount := func(source string) func(*Change) {
		return func(c *Change) { c.Next.Resources[0].Mounts[0].Source = source }
	}
	redisFrom := func(module string) func(*Change) {
		return func(c *Change) {
			c.Next.Requires = []schema.Requirement{{Name: "redis"}}
			c.Built = []schema.Manifest{{Module: module, Provides: []schema.Provision{{Name: "redis"}}}}
		}
	}
	for _, c := range []struct {
		name string
		edit func(*Change)
		want string
	}{
		{"own files, with the same ports and labels", func(*Change) {}, ""},
		{"another module's files", mount("/var/lib/mesh/wiki/project/data"), "resources[web].mounts.source"},
		{"path from a setting", mount("/var/lib/mesh/shop/project/${setting.dir}"), "resources[web].mounts.source"},
		{"another host port", func(c *Change) { c.Next.Resources[0].Ports[0].Host = 22 }, "resources[web].ports.host without a setting"},
		{"another label", func(c *Change) { c.Next.Resources[0].Labels["team"] = "wiki" }, "resources[web].labels"},
		{"another module's network", func(c *Change) { c.Next.Resources[0].Networks = []string{"wiki"} }, "the network wiki"},
		{"database of its own", redisFrom("mesh-redis"), ""},
		{"another module's server", redisFrom("cache"), "the provision redis"},
	} {
		t.Run(c.name, func(t *testing.T) {
			change := Change{Previous: project(), Next: project()}
			c.edit(&change)
			if got := strings.Join(append(change.Refused(), change.NewNetworks()...), ", "); got != c.want {
				t.Errorf("refused = %q, want %q", got, c.want)
			}
		})
	}
}

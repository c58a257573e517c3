package effects

import (
	"strings"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

func TestPlanWarnsAboutEmptyStorage(t *testing.T) {
	t.Parallel()
	app := func(id string, mounts ...schema.Mount) []schema.Resource {
		return []schema.Resource{{ID: id, Type: schema.TypeContainer, Mounts: mounts}}
	}
	volume := func(node, module, name, resource string) []api.Volume {
		return []api.Volume{{Node: node, Module: module, Name: name, Resource: resource, Target: "/data"}}
	}
	data, host := schema.Mount{Volume: "data", Target: "/data"}, schema.Mount{Source: "/srv", Target: "/data"}
	for name, test := range map[string]struct {
		before, after []schema.Resource
		volumes       []api.Volume
		staysIn       string
	}{
		"first deploy":             {nil, app("m/app", data), nil, ""},
		"assigned again":           {nil, app("m/app", data), volume("n1", "m", "data", ""), ""},
		"renamed container":        {app("m/old", data), app("m/app", data), nil, ""},
		"new replica":              {nil, app("m/app", data), volume("n2", "m", "data", ""), "volume m/data on n2"},
		"disposable":               {nil, app("m/app", schema.Mount{Volume: "data", Disposable: true}), volume("n2", "m", "data", ""), ""},
		"renamed volume":           {app("m/app", schema.Mount{Volume: "old", Target: "/data"}), app("m/app", data), nil, "volume m/old"},
		"renamed module":           {app("old/app", data), app("m/app", data), nil, "volume old/data"},
		"renamed in two pushes":    {nil, app("m/app", data), volume("n1", "old", "data", ""), "volume old/data on n1"},
		"host mount to volume":     {app("m/app", host), app("m/app", data), nil, "/srv"},
		"volume to host mount":     {app("m/app", data), app("m/app", host), nil, "volume m/data"},
		"mount over image volume":  {app("m/app"), app("m/app", data), volume("n1", "m", "v", "m/app"), "volume m/v on n1"},
		"mount removed":            {app("m/app", data), app("m/app"), nil, "volume m/data"},
		"image volume and rename":  {app("m/old"), app("m/app"), volume("n1", "m", "v", "m/old"), "volume m/v on n1"},
		"image volume and replica": {nil, app("m/app"), volume("n2", "m", "v", "m/app"), "volume m/v on n2"},
	} {
		warnings := moduleStorageChange{
			module: "m", manifest: schema.Manifest{Resources: app("app", test.after[0].Mounts...)}, before: test.before, volumes: test.volumes,
			after: &schema.Declaration{Node: "n1", Modules: map[string]string{"m": "1"}, Resources: test.after},
		}.collectWarnings()
		got := ""
		for _, warning := range warnings {
			_, where, _ := strings.Cut(warning.Message, "stays in ")
			got += where
		}
		if got != test.staysIn {
			t.Errorf("%s: warnings = %v, want the data to stay in %q", name, warnings, test.staysIn)
		}
	}
}

package compose

import (
	"slices"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

func TestWorkerIsOfferedTheKeptPathsThatCoverNothingOfItsOwn(t *testing.T) {
	t.Parallel()
	const offered = "web:kept:/app/uploads"
	for name, test := range map[string]struct {
		rule api.PathRule
		edit func(*schema.Resource)
		want string
	}{
		"plain worker":     {want: offered},
		"keeps the path":   {rule: api.PathRule{Path: "/app/uploads", Keep: true}},
		"keeps its parent": {rule: api.PathRule{Path: "/app", Keep: true}},
		"keeps a part":     {rule: api.PathRule{Path: "/app/uploads/a", Keep: true}},
		"keeps another":    {rule: api.PathRule{Path: "/app/uploads2", Keep: true}, want: offered},
		"discards it":      {rule: api.PathRule{Path: "/app/uploads"}},
		"discards all":     {rule: api.PathRule{Path: "/"}, want: offered},
		"own mount":        {edit: func(r *schema.Resource) { r.Mounts = []schema.Mount{{Volume: "own", Target: "/app"}} }},
		"own tmpfs":        {edit: func(r *schema.Resource) { r.Tmpfs = []string{"/app/uploads:size=1m"} }},
		"own file": {edit: func(r *schema.Resource) {
			r.Files = []schema.ContainerFile{{Target: "/app/uploads/a", Content: new("a")}}
		}},
		"other image":     {edit: func(r *schema.Resource) { r.Image = "other" + r.Image }},
		"Compose replica": {edit: func(r *schema.Resource) { r.Labels = map[string]string{schema.LabelCopyOf: "web"} }},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			web := schema.Resource{ID: "m/web", Type: schema.TypeContainer, Image: "image"}
			worker := web
			worker.ID = "m/worker"
			if test.edit != nil {
				test.edit(&worker)
			}
			rules := []api.PathRule{{Container: "web", Path: "/app/uploads", Keep: true}}
			if test.rule.Path != "" {
				test.rule.Container = "worker"
				rules = append(rules, test.rule)
			}
			in := newInput([]Node{newNode("n1")}, nil)
			in.Mesh.PathRules = map[string][]api.PathRule{"m": rules}
			in.Mesh = in.Mesh.Indexed()
			resources := []schema.Resource{worker, web}
			newComposer(in).addPathRules("m", resources)
			if got := strings.Join(schema.PathRulesOf(resources[0].Labels).Shared, " "); got != test.want {
				t.Errorf("shared volumes = %q, want %q", got, test.want)
			}
			if got := schema.PathRulesOf(resources[1].Labels); slices.Contains(got.Shared, offered) {
				t.Errorf("rules of the owner = %+v, want none that share its own volume", got)
			}
		})
	}
}

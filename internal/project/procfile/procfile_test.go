package procfile_test

import (
	"testing"

	"github.com/mesh-control/mesh/internal/project/buildrules"
	"github.com/mesh-control/mesh/internal/project/procfile"
	"github.com/mesh-control/mesh/schema"
)

func FuzzApplyRunsEveryLineOrRefuses(f *testing.F) {
	f.Add("web: a $PORT\r\n# b\nworker: Q=1 a work\nrelease: a migrate", buildrules.Go)
	f.Add("a_b: c\nA-b: d", buildrules.Node)
	f.Add("server: yarn work", "")
	f.Fuzz(func(t *testing.T, text, language string) {
		module := &schema.Module{Procfile: &schema.Procfile{}, Resources: []schema.Resource{
			{ID: "server", Type: schema.TypeContainer, Artifact: "server", Env: map[string]string{}, Routes: []schema.Route{{Port: 80}}},
		}}
		resources, _, err := procfile.Apply(module, procfile.Source{Procfile: text, Languages: map[string]string{"server": language}})
		if own := module.Resources[0]; len(own.Env)+len(own.Entrypoint)+len(own.Command) > 0 {
			t.Errorf("the module's container = %+v, want it unchanged", own)
		}
		if err != nil {
			return
		}
		lines, _ := procfile.Parse(text)
		lines[procfile.Web] = "the main container always exists"
		if len(resources) != len(lines) {
			t.Errorf("resources = %+v, want one for each of %q", resources, lines)
		}
	})
}

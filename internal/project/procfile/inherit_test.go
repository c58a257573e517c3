package procfile_test

import (
	"encoding/json"
	"fmt"
	"slices"
	"testing"

	"github.com/mesh-control/mesh/internal/project/buildrules"
	"github.com/mesh-control/mesh/internal/project/procfile"
	"github.com/mesh-control/mesh/schema"
)

func TestApplyPassesTheMainContainersVariablesOn(t *testing.T) {
	main := schema.Resource{
		ID: "server", Type: schema.TypeContainer, Artifact: "app", Routes: []schema.Route{{Port: 80}},
		Env:    map[string]string{"DB": "sqlite:////data/db", "PORT": "80"},
		Mounts: []schema.Mount{{Volume: "data", Target: "/data"}, {Volume: "uploads", Target: "/uploads"}},
	}
	for name, c := range map[string]struct{ fields, want string }{
		"scheduled job":    {`"type": "job"`, `map[DB:sqlite:////data/db MESH_PROCESS:x PORT:80], 1 mounts, "SIGTERM" 0`},
		"worker":           {`"type": "container"`, `map[DB:sqlite:////data/db MESH_PROCESS:x PORT:80], 1 mounts, "SIGTERM" 30`},
		"own empty value":  {`"env": {"DB": ""}`, `map[DB: MESH_PROCESS:x PORT:80], 0 mounts, "SIGTERM" 30`},
		"own stop":         {`"stop-signal": "SIGQUIT", "stop-timeout": 5`, `map[DB:sqlite:////data/db MESH_PROCESS:x PORT:80], 1 mounts, "SIGQUIT" 5`},
		"own route":        {`"routes": [{"port": 81}]`, `map[DB:sqlite:////data/db MESH_PROCESS:x], 1 mounts, "SIGTERM" 0`},
		"own env file":     {`"env-files": ["/etc/x"]`, `map[MESH_PROCESS:x], 0 mounts, "SIGTERM" 30`},
		"another artifact": {`"artifact": "cache"`, `map[], 0 mounts, "" 0`},
	} {
		t.Run(name, func(t *testing.T) {
			other := schema.Resource{ID: "x", Type: schema.TypeContainer, Artifact: "app", Entrypoint: []string{"work"}}
			if err := json.Unmarshal([]byte("{"+c.fields+"}"), &other); err != nil {
				t.Fatal(err)
			}
			all, _, err := procfile.Apply(&schema.Module{Procfile: &schema.Procfile{}, Resources: []schema.Resource{main, other}}, procfile.Source{})
			if err != nil {
				t.Fatal(err)
			}
			if got := fmt.Sprintf("%v, %d mounts, %q %d", all[1].Env, len(all[1].Mounts), all[1].StopSignal, all[1].StopTimeout); got != c.want {
				t.Errorf("resource = %s, want %s", got, c.want)
			}
			if got, want := fmt.Sprint(all[0]), fmt.Sprint(main); got != want {
				t.Errorf("the container that runs the Dockerfile's own command = %s, want %s", got, want)
			}
		})
	}
}

func TestApplyIgnoresACommentAfterACompiledProgram(t *testing.T) {
	module := &schema.Module{Procfile: &schema.Procfile{}, Resources: []schema.Resource{
		{ID: "server", Type: schema.TypeContainer, Artifact: "app", Env: map[string]string{"PORT": "80"}},
	}}
	all, _, err := procfile.Apply(module, procfile.Source{
		Procfile: "web: app\nworker: app work $PORT # it's for mail", Languages: map[string]string{"app": buildrules.Go},
	})
	if err != nil {
		t.Fatal(err)
	}
	if got, want := all[1].Command, []string{"work", "80"}; !slices.Equal(got, want) {
		t.Errorf("command = %q, want %q", got, want)
	}
}

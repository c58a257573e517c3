package main

import (
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/scaffold"
	"github.com/mesh-control/mesh/schema"
)

func proposeProjectOf(t *testing.T, files, variables map[string]string) (*proposal, error) {
	t.Helper()
	dir := t.TempDir()
	for name, text := range files {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	p, err := new(app).proposeProject(t.Context(), projectOptions{name: "shop", dir: dir, variables: variables})
	if after, _ := os.ReadDir(dir); len(after) != len(files) {
		t.Errorf("directory = %v, want it unchanged", after)
	}
	return p, err
}

func TestProposeProjectKeepsTheProgramOnItsRoute(t *testing.T) {
	t.Parallel()
	p, err := proposeProjectOf(t, map[string]string{"package.json": "{}", "index.js": "app.listen(process.env.PORT || 3000)"},
		map[string]string{"PORT": "4000", "HOST": "localhost", "KEY": "secret"})
	if err != nil {
		t.Fatal(err)
	}
	p.skipConflictingVariables()
	server := p.module.Resources[0]
	if !slices.Equal(server.Routes, []schema.Route{{Port: 3000}}) || server.Ports != nil || server.Health.Path != "/" || server.Env["PORT"] != "3000" {
		t.Errorf("module = %s, want a route to port 3000, a direct check and no published port", p.files[moduleFile])
	}
	if want := map[string]string{"HOST": "0.0.0.0", "KEY": "secret"}; !maps.Equal(p.config, want) {
		t.Errorf("config = %v, want %v", p.config, want)
	}
	if want := "package.json: Node (port 3000)"; p.found != want {
		t.Errorf("found = %q, want %q", p.found, want)
	}
}

func TestProposeProjectReturnsItsDockerfile(t *testing.T) {
	t.Parallel()
	p, err := proposeProjectOf(t, map[string]string{"config.ru": ""}, nil)
	if err != nil {
		t.Fatal(err)
	}
	if got, want := slices.Sorted(maps.Keys(p.files)), []string{"Dockerfile", moduleFile}; !slices.Equal(got, want) {
		t.Errorf("files = %q, want %q", got, want)
	}
}

func TestProposeProjectRefusesWhatItCannotBuild(t *testing.T) {
	t.Parallel()
	if _, err := proposeProjectOf(t, nil, nil); !errors.Is(err, scaffold.ErrNoProject) {
		t.Errorf("empty directory: error = %v, want ErrNoProject", err)
	}
	if _, err := proposeProjectOf(t, map[string]string{"pom.xml": ""}, nil); !errors.As(err, new(*scaffold.UnsupportedError)) {
		t.Errorf("Java: error = %v, want an UnsupportedError", err)
	}
	if _, err := proposeProjectOf(t, map[string]string{"package.json": "{}"}, nil); err == nil || !strings.Contains(err.Error(), "start command") {
		t.Errorf("library: error = %v, want one about the start command", err)
	}
}

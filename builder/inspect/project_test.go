package inspect

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/project"
	"github.com/mesh-control/mesh/internal/project/scaffold"
	"github.com/mesh-control/mesh/schema"
)

func proposeProjectOf(t *testing.T, files, variables map[string]string) (*schema.Proposal, error) {
	t.Helper()
	dir := t.TempDir()
	for name, text := range files {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	o := project.Options{Variables: variables, Rules: Rules{}, Dir: dir}
	if variables["PORT"] != "" {
		o.Port = 3000 // takes precedence
	}
	p, err := project.ProposeDirectory(t.Context(), o, "shop")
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
	server := p.Module.Resources[0]
	if !slices.Equal(server.Routes, []schema.Route{{Port: 3000}}) || server.Ports != nil || server.Health.Path != "/" || server.Env["PORT"] != "3000" {
		t.Errorf("module = %s, want a route to port 3000, a direct check and no published port", p.Files[project.ModuleFile])
	}
	if want := map[string]string{"HOST": "0.0.0.0", "KEY": "secret"}; !maps.Equal(p.Config, want) {
		t.Errorf("config = %v, want %v", p.Config, want)
	}
	if want := "package.json: Node 26 (port 3000)"; p.Found != want {
		t.Errorf("found = %q, want %q", p.Found, want)
	}
}

func TestProposeProjectReturnsItsDockerfile(t *testing.T) {
	t.Parallel()
	p, err := proposeProjectOf(t, map[string]string{"config.ru": ""}, nil)
	if err != nil {
		t.Fatal(err)
	}
	if got, want := slices.Sorted(maps.Keys(p.Files)), []string{"Dockerfile", project.ModuleFile}; !slices.Equal(got, want) {
		t.Errorf("files = %q, want %q", got, want)
	}
}

func TestProposeProjectRefusesWhatItCannotBuild(t *testing.T) {
	t.Parallel()
	if _, err := proposeProjectOf(t, nil, nil); err == nil || err.Error() != scaffold.ErrNoProject.Error() {
		t.Errorf("empty directory: error = %v, want ErrNoProject", err)
	}
	if _, err := proposeProjectOf(t, map[string]string{"pom.xml": ""}, nil); err == nil || !strings.Contains(err.Error(), "pom.xml") {
		t.Errorf("Java: error = %v, want one that names pom.xml", err)
	}
	if _, err := proposeProjectOf(t, map[string]string{"package.json": "{}"}, nil); err == nil || !strings.Contains(err.Error(), "start command") {
		t.Errorf("library: error = %v, want one about the start command", err)
	}
}

func TestRefusedComposeProjectShowsItsRoutes(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	for name, text := range map[string]string{
		"compose.yaml": "services:\n  web: {build: ., platform: wasi/wasm, ports: ['8080:8080']}\n",
		"Dockerfile":   "FROM scratch\n",
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	_, err := project.ProposeDirectory(t.Context(), project.Options{Rules: Rules{}, Dir: dir}, "shop")
	for _, want := range []string{"web (port 8080)", "cannot build for wasi/wasm"} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("error = %v, want it to contain %q", err, want)
		}
	}
}

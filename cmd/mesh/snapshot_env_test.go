package main

import (
	"net/http"
	"os"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/catalogue"
	"github.com/mesh-control/mesh/registry/registrytest"
)

func TestLongEnvFileEditsAreNamed(t *testing.T) {
	p := newPipelineOn(newMesh(t), registrytest.Start(t))
	p.importEmptyImage("docker.io/library/tiny:1")
	p.importEmptyImage("docker.io/library/tiny:2")
	snapshots := http.NewServeMux()
	server := p.serveWithTokens(snapshots)
	service, _ := p.startCatalogueWith(t.TempDir(), func(c *catalogue.Config) { c.GitServer = server })
	snapshots.HandleFunc("/", service.ServeSnapshot)
	p.run("node", "cordon", "first").wantExit(exitDone)
	p.startBuilder("n1")
	p.run("node", "cordon", "n1").wantExit(exitDone)
	p.runContainerHost("n2")
	t.Chdir(t.TempDir())
	write := func(name, text string) {
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write("compose.yaml", "services: {web: {image: 'tiny:${TAG}', env_file: .env}}")
	write(".env", "TAG=1\nSECRET_KEY=k3$canary!p\n")
	p.runAndRecordOutput("launch", "--name", "shop", "-y").wantExit(exitDone)
	p.runAndRecordOutput("config", "import", "shop", ".env").wantExit(exitDone)
	if text := p.output.String(); strings.Contains(text, "canary") || strings.Count(text, "dropped from SECRET_KEY") != 2 {
		t.Errorf("want two warnings about SECRET_KEY, without its value, in:\n%s", text)
	}

	write(".env", "TAG=2\nADDED=1\n")
	p.run("deploy", "shop", "-y").wantExit(exitDone).wantStderr("including ADDED,", "mesh config import shop .env", "mesh launch --plain TAG")
	p.run("launch", "--plain", "TAG", "-y").wantExit(exitDone)
	p.run("module", "show", "shop", "--source").wantStdout(`"TAG": "2"`)
}

package main

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/registry/registrytest"
)

func TestLongLaunchPrintsCommandsThatProtectGuardedPages(t *testing.T) {
	p := newPipelineOn(newMesh(t), registrytest.Start(t))
	p.importEmptyImage("docker.io/library/tiny:1")
	p.startCatalogue(t.TempDir())
	p.startBuilder("n1")
	p.run("node", "cordon", "n1").wantExit(exitDone)
	container := p.runContainerHost("n2")
	project := strings.ReplaceAll(`services:
  web:
    image: tiny:1
    labels:
      - traefik.http.services.web.loadbalancer.server.port=8080
      - traefik.http.middlewares.office.ipallowlist.sourcerange=192.0.2.0/24
      - traefik.http.routers.site.rule=Host('kiosk.test')
      - traefik.http.routers.admin.rule=Host('kiosk.test') && PathPrefix('/admin')
      - traefik.http.routers.admin.middlewares=office
`, "'", "`")
	p.repo.Write("compose.yaml", project)
	p.repo.Commit("add the kiosk")

	launched := p.run("launch", p.repo.URL(), "--name", "kiosk", "-y").wantExit(exitDone)
	if web, _ := container("kiosk/web"); web.ID == "" || web.Routes != nil {
		t.Fatalf("the container %q has the routes %v, want kiosk/web with none", web.ID, web.Routes)
	}
	remedy := regexp.MustCompile(`run: mesh (route protect .*); then launch again with --port (\d+)`).FindStringSubmatch(launched.stderr)
	if remedy == nil {
		t.Fatalf("stderr = %q, want the commands that protect and route the pages", launched.stderr)
	}
	refused := p.run("launch", p.repo.URL(), "--name", "kiosk", "--port", remedy[2], "-y").wantExit(exitFailed)
	if want := "first run: mesh " + remedy[1]; !strings.Contains(refused.stderr, want) {
		t.Fatalf("without the protection, stderr = %q, want a refusal with %q", refused.stderr, want)
	}
	// A directory is read by the command, and not by a builder.
	dir := t.TempDir()
	for name, text := range map[string]string{"compose.yaml": project, "module.json": `{"name": "kiosk", "compose": {"files": ["compose.yaml"]}}`} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	p.run("launch", dir, "--port", remedy[2], "--dry-run").wantExit(exitFailed).wantStderr("first run: mesh " + remedy[1])

	p.run(strings.Fields(remedy[1])...).wantExit(exitDone).wantStdout("set the allowed addresses for kiosk.test/admin of kiosk")
	p.run("launch", p.repo.URL(), "--name", "kiosk", "--port", remedy[2], "--dry-run").wantExit(exitDone).wantStdout("as https://kiosk.test")
	p.run("launch", dir, "--port", remedy[2], "--dry-run").wantExit(exitDone).wantStdout("as https://kiosk.test")
}

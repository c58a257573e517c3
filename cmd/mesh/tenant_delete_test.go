package main

import (
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/test/testenv"
)

func TestLongTenantDeleteRemovesPreviewsToo(t *testing.T) {
	host := newHostFixture(t)
	f := &environmentFixture{pipelineFixture: newPipelineOn(host.mesh, host.store), host: host, port: testenv.FreePort(t)}
	f.url = f.repo.URL()
	f.startCatalogue(t.TempDir())
	f.startBuilder("n1")
	f.run("node", "cordon", "n1").wantExit(exitDone)
	for _, branch := range []string{"main", "preview/a"} {
		f.commitShop(branch, branch, `"mounts": [{"volume": "data", "target": "/data"}]`)
	}
	f.run("repo", "add", f.url, "--ref", "main").wantExit(exitDone)
	f.run("deploy", "shop", "--tenant", "acme", "-y").wantExit(exitDone)
	f.run("repo", "add", f.url, "--previews", "preview/*").wantExit(exitDone)
	f.run("repo", "auto", f.url, "deploy").wantExit(exitDone)
	f.awaitVersion("shop-preview-a", "preview/a")

	f.run("tenant", "delete", "acme", "--delete-data", "-y").wantExit(exitUsage).wantStderr("--confirm acme")
	f.run("tenant", "delete", "acme", "--delete-data", "--confirm", "acme").wantExit(exitDone).wantStdout("removes shop-preview-a: the volume data on n2")
	if running, volumes := f.containers(), f.run("volume", "ls").stdout; len(running) > 0 || strings.Contains(volumes, "shop") {
		t.Errorf("containers = %v, volumes = %q; want none", running, volumes)
	}
	f.await("acme is torn down", func() bool { return strings.Contains(f.run("tenant", "ls").stdout, "all resources released") })
}

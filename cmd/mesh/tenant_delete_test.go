package main

import (
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/test/testenv"
)

// newTenantFixture returns a mesh with one usable node, and a repository whose shop has a container with these fields.
func newTenantFixture(t *testing.T, fields string) *environmentFixture {
	host := newHostFixture(t)
	f := &environmentFixture{pipelineFixture: newPipelineOn(host.mesh, host.store), host: host, port: testenv.FreePort(t)}
	f.url = f.repo.URL()
	f.startCatalogue(t.TempDir())
	f.startBuilder("n1")
	f.run("node", "cordon", "n1").wantExit(exitDone)
	for _, branch := range []string{"main", "preview/a"} {
		f.commitShop(branch, branch, fields)
	}
	return f
}

func TestLongDeletedTenantsModuleStartsOnlyForANewOwner(t *testing.T) {
	f := newTenantFixture(t, `"stop-signal": "SIGKILL"`)
	f.run("pool", "put", "own", "--tenant", "acme").wantExit(exitDone)
	f.run("launch", f.url, "--ref", "main", "--tenant", "acme", "--pool", "own", "-y").wantExit(exitDone)
	f.run("launch", f.url, "--ref", "main", "--tenant", "acme", "--pool", "default", "-y").wantStderr("already has replicas outside the pool default")
	f.run("reservation", "ls").wantStdout("for the tenant acme")
	f.run("tenant", "delete", "acme", "-y").wantExit(exitDone)

	f.run("deploy", "shop", "-y").wantStderr("belongs to the deleted tenant acme")
	f.run("launch", f.url, "--ref", "main", "-y").wantStderr("belongs to the deleted tenant acme")
	f.run("pool", "put", "own", "--tenant", "acme", "--module", "shop").wantStderr("its tenant acme was deleted")
	if running := f.containers(); len(running) > 0 {
		t.Errorf("containers = %v, want none", running)
	}
	f.awaitTeardown()
	f.run("deploy", "shop", "--tenant", "beta", "-y").wantExit(exitDone)
	f.run("tenant", "delete", "beta", "-y").wantExit(exitDone)
	f.awaitTeardown()
	f.run("place", "shop").wantExit(exitDone)
	f.run("deploy", "shop", "-y").wantExit(exitDone)
	f.awaitVersion("shop", "main")
}

func TestLongTenantDeleteErasesItsImages(t *testing.T) {
	f := newTenantFixture(t, `"stop-signal": "SIGKILL"`)
	f.run("launch", f.url, "--ref", "main", "--tenant", "acme", "-y").wantExit(exitDone)
	f.run("registry", "retain", "--plan", "-o", "json").wantStdout(`"modules/shop"`)
	f.run("tenant", "delete", "acme", "--delete-data", "--confirm", "acme").wantExit(exitDone).wantStdout("acme is deleted\n")
	if stored := f.run("registry", "retain", "--plan", "-o", "json").wantExit(exitDone).stdout; strings.Contains(stored, "modules/shop") {
		t.Errorf("the registry still has builds of shop:\n%s", stored)
	}
}

func (f *environmentFixture) awaitTeardown() {
	f.await("the deleted tenants are torn down", func() bool {
		listed := f.run("tenant", "ls", "-o", "json").wantExit(exitDone).stdout
		return strings.Count(listed, `"tornDown"`) == strings.Count(listed, `"deleted"`)
	})
}

func TestLongTenantDeleteRemovesPreviewsToo(t *testing.T) {
	f := newTenantFixture(t, `"mounts": [{"volume": "data", "target": "/data"}]`)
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

func TestTenantDeleteRefusesAnotherConfirmedName(t *testing.T) {
	newMesh(t).run("tenant", "delete", "acmee", "--confirm", "acme", "-y").wantExit(exitUsage).
		wantStderr("no module belongs to a tenant named acmee", "nothing was changed")
}

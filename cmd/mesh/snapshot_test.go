package main

import (
	"net/http"
	"os/exec"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/catalogue"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/registry/registrytest"
	"github.com/mesh-control/mesh/schema"
)

func TestDeployOfACommitComparesItsCheckout(t *testing.T) {
	t.Chdir(t.TempDir())
	shell := initShopCheckout(t)
	deployed := api.Snapshot{Module: "shop", Digest: "sha256:later", By: "teammate", Checkout: &api.Checkout{Head: hex40("later")}}
	respond := func(document any) func(int) (int, any) {
		return func(int) (int, any) { return http.StatusOK, document }
	}
	o := stubController(t, map[string]func(int) (int, any){
		api.SnapshotShow.Path():    respond(api.ModuleSnapshots{Newest: deployed, Deployed: []api.Snapshot{deployed}}),
		api.SnapshotPut.Path():     respond(api.Snapshot{Digest: "sha256:uploaded"}),
		api.OperationDeploy.Path(): respond(api.Operation{State: api.OperationSucceeded}),
	})
	o.run("deploy", "shop", "-y", "--commit", "HEAD").wantExit(exitFailed).wantStderr("lacks commit", "--commit=HEAD --replace")
	o.run("deploy", "shop", "-y", "--commit", "HEAD", "--replace").wantExit(exitDone).wantStderr("uploading 2 files")
	shell(`echo >>compose.yaml`)
	o.run("deploy", "shop", "-y", "--commit", "HEAD", "--replace").wantExit(exitFailed).wantStderr("has uncommitted edits")
}

func TestDeployRefusesAnEditedCloneWithoutModuleJSON(t *testing.T) {
	t.Chdir(t.TempDir())
	shell := initShopCheckout(t)
	head := shell(`git rm -q module.json; git commit -qm two; git rev-parse HEAD`)
	done := api.Operation{State: api.OperationSucceeded, Plan: &api.ReleasePlan{}}
	stored := api.ModuleSnapshots{Newest: api.Snapshot{Module: "shop", Digest: "sha256:first", Checkout: &api.Checkout{Head: head}}}
	o := stubController(t, map[string]func(int) (int, any){
		api.SnapshotShow.Path():    func(int) (int, any) { return http.StatusOK, stored },
		api.OperationDeploy.Path(): func(int) (int, any) { return http.StatusOK, done },
	})
	o.run("deploy", "shop", "-y").wantExit(exitDone)
	shell(`echo >>compose.yaml`)
	o.run("deploy", "shop", "-y").wantExit(exitFailed).wantStderr("has changes, but no module.json")
	o.run("deploy", "shop", "-y", "--no-build").wantExit(exitDone)
}

func TestLongCheckoutIsDeployedByCommitAndComparedAfterRemoval(t *testing.T) {
	p := newSnapshotPipeline(t)
	shell := initShopCheckout(t)
	p.run("deploy", "shop", "-y").wantExit(exitFailed).wantStderr("there is no module shop", "mesh launch")
	p.run("launch", "-y").wantExit(exitDone)

	shell(`sed -i s/tiny:1/tiny:2/ compose.yaml`)
	p.run("deploy", "shop", "-y", "--commit", "HEAD").wantExit(exitFailed).wantStderr("has uncommitted edits")
	second := shell(`git commit -qam two; git rev-parse --short=7 HEAD`)
	p.run("deploy", "shop", "-y", "--commit", "HEAD", "--no-backup").wantExit(exitDone)
	p.run("why", "shop").wantStdout("at commit "+second, "from commit "+second)
	p.run("deploy", "shop", "-y", "--commit", "HEAD~").wantExit(exitFailed).wantStderr("check the commit out", "--replace")

	p.reportVolumes(schema.Volume{Module: "shop", Name: "pages"})
	p.runUntil(func(r result) bool { return strings.Contains(r.stdout, "pages") }, "volume", "ls")
	shell(`sed -i s/pages/content/g compose.yaml`)
	p.run("deploy", "shop", "-y").wantExit(exitBlocked)
	p.run("why", "shop").wantStdout("held back from n2", "mesh volume rename shop/pages content")
	p.run("why", "shop", "n2").wantStdout("held back from n2", "mesh volume rename shop/pages content")

	p.run("rm", "shop", "-y").wantExit(exitDone)
	shell(`git checkout -qf HEAD~`)
	p.run("deploy", "shop", "-y").wantExit(exitFailed).wantStderr("lacks commit " + second)
	p.run("deploy", "shop", "-y", "--commit", "HEAD").wantExit(exitFailed).wantStderr("--commit=", "--replace")
	p.run("deploy", "shop", "-y", "--commit", "HEAD", "--replace", "--no-backup").wantExit(exitDone)
}

// newSnapshotPipeline starts a mesh that builds snapshots and deploys them to n2, and enters an empty directory.
func newSnapshotPipeline(t *testing.T) *pipelineFixture {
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
	return p
}

// initShopCheckout commits a Compose project in the working directory. The returned function runs a script there.
func initShopCheckout(t *testing.T) func(script string) string {
	shell := func(script string) string {
		t.Helper()
		out, err := exec.Command("sh", "-ec", script).CombinedOutput()
		if err != nil {
			t.Fatalf("%s: %v\n%s", script, err, out)
		}
		return strings.TrimSpace(string(out))
	}
	shell(`git init -qb main; git config user.name test; git config user.email test@example.org
echo '{"name": "shop", "compose": {"files": ["compose.yaml"]}}' >module.json
echo '{services: {web: {image: "tiny:1", volumes: ["pages:/data"]}}, volumes: {pages: {}}}' >compose.yaml
git add -A; git commit -qm one`)
	return shell
}

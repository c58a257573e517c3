package main

import (
	"fmt"
	"io"
	"net/http"
	"testing"

	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
)

// This is the test of make test that uses PostgreSQL and RabbitMQ. The catalogue, builder, registry and controller run in
// this process, and mesh-host in its own, without a container engine. Only the builder's node is simulated.
func TestMainLoopReleasesGoodCommitsAndRollsBackABadOne(t *testing.T) {
	testenv.UseRabbitMQ(t)
	l := newMainLoop(t)

	t.Log("The first commit serves after its push.")
	l.commitSite("first", "index.html", 60)
	l.run("repo", "add", l.repo.URL()).wantExit(exitDone)
	l.buildAndVerify()
	l.run("assign", "site", "--node", "n2").wantExit(exitDone)
	l.run("push", "--behind", "-y").wantExit(exitDone).wantStdout("site v1: succeeded")
	l.wantPage("first")
	l.run("behind", "--exit-code").wantExit(exitDone)

	t.Log("The second commit changes nothing until its push.")
	l.commitSite("second", "index.html", 60)
	l.buildAndVerify()
	l.run("plan").wantExit(exitDone).wantStdout("site/files", "site/server")
	l.wantPage("first")
	l.run("push", "--behind", "-y").wantExit(exitDone).wantStdout("site v2: succeeded")
	l.wantPage("second")
	l.run("behind", "--exit-code").wantExit(exitDone)

	t.Log("The third commit misspells the name of the page, so it fails its health check.")
	l.commitSite("third", "idnex.html", 2)
	l.buildAndVerify()
	l.run("push", "--behind", "-y").wantExit(exitPartly).wantStdout("site v3: rolled-back")
	l.wantPage("second")
	reconciletest.Until(t, "n2 has applied its last declaration", func() bool {
		node := l.Node("n2")
		return node.Applied == node.Pushed
	})
}

// mainLoop is a mesh whose node n2 runs the module site, which serves one page.
type mainLoop struct {
	*pipelineFixture
	server  string // path of the program that serves the page
	address string
}

func newMainLoop(t *testing.T) *mainLoop {
	j := newJoinableMesh(t, "127.0.0.1")
	l := &mainLoop{
		pipelineFixture: newPipelineOn(j.mesh, j.store),
		server:          testenv.Program(t, "../../reconcile/host/testdata/app"),
		address:         testenv.FreeAddress(t),
	}
	l.startCatalogue(t.TempDir())
	l.startBuilder("n1")
	machine := j.newHostMachine()
	t.Cleanup(func() { machine.run("stop", "--services").wantExit(0) })
	machine.run(j.newJoinArgs("n2")...).wantExit(0)
	return l
}

// commitSite commits a page, and a service that serves the file servedFile and must be healthy within window seconds.
func (l *mainLoop) commitSite(page, servedFile string, window int) {
	l.repo.Write("site/module.json", fmt.Sprintf(`{"name": "site", "soak": 0,
		"artifacts": {"files": {"kind": "archive", "path": "files"}},
		"resources": [
			{"id": "files", "type": "archive", "artifact": "files", "path": "/srv/site"},
			{"id": "server", "type": "service", "after": ["files"], "restart-on": ["files"], "directory": "/srv/site",
			 "exec": %q, "args": ["serve", %[2]q, %q], "health": {"http": "http://%[2]s/", "window": %[4]d}}
		]}`, l.server, l.address, servedFile, window))
	l.repo.Write("site/files/index.html", page)
	l.repo.Commit(page)
}

func (l *mainLoop) wantPage(want string) {
	l.t.Helper()
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: testenv.Timeout}
	response, err := client.Get("http://" + l.address)
	if err != nil {
		l.t.Fatal(err)
	}
	defer response.Body.Close()
	page, err := io.ReadAll(response.Body)
	if err != nil {
		l.t.Fatal(err)
	}
	if string(page) != want {
		l.t.Fatalf("page = %q, want %q", page, want)
	}
}

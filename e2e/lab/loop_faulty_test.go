package lab

import (
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mesh-control/mesh/internal/test/golden"
	"github.com/mesh-control/mesh/internal/test/testenv"
)

// The versions of a module that is released once.
const (
	firstVersion = "first"
	nextVersion  = "next"
)

// defaultSoak is the product's default, in seconds. The lab's is none.
const defaultSoak = 10

// writeFaultyImage adds the module whose image has the program testdata/faulty.
func (s sites) writeFaultyImage() {
	s.write("faulty/module.json", `{"name": "faulty", "artifacts": {"image": {"kind": "image", "dockerfile": "Dockerfile"}}}`)
	s.write("faulty/Dockerfile", "FROM busybox:1.35\nCOPY faulty /\n")
	s.write("faulty/faulty", golden.Read(s, testenv.Program(s, "testdata/faulty")))
}

// faultySite returns a module that runs testdata/faulty on every node. env has the program's settings.
func (s sites) faultySite(name, version string, env object) site {
	env["VERSION"] = version
	env["NODE"] = "${node.name}"
	return site{
		name: name, page: version, nodes: s.nodes, from: "registry.mesh/modules/faulty/image",
		edit: func(server object) {
			server["command"] = []string{"/faulty"}
			server["env"] = env
			server["health"].(object)["path"] = "/up"
		},
	}
}

// fakeDatabase is a dependency that all replicas and versions of one module share.
type fakeDatabase struct {
	url       string
	isDown    atomic.Bool
	isRenamed atomic.Bool // a job has renamed a column that the first version writes
	// isOverloaded makes nine of the first version's ten queries fail.
	isOverloaded atomic.Bool
	queries      atomic.Int64
	// lastNodeFails is the method that fails for the third node to get the next version. The controller chooses their order.
	lastNodeFails atomic.Value

	mu      sync.Mutex
	updated []string // the addresses from which the next version has sent queries
}

func (s sites) newFakeDatabase() *fakeDatabase {
	d := &fakeDatabase{}
	d.url = s.serveOnBridge(d)
	return d
}

func (d *fakeDatabase) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	isFirst := r.FormValue("version") == firstVersion
	isWrite := r.FormValue("method") == http.MethodPost
	switch {
	case r.URL.Path == "/rename":
		d.isRenamed.Store(true)
	case d.isDown.Load(),
		!isFirst && d.positionOf(r) == 3 && d.lastNodeFails.Load() == r.FormValue("method"),
		isFirst && isWrite && d.isRenamed.Load(),
		isFirst && d.isOverloaded.Load() && d.queries.Add(1)%10 != 0:
		w.WriteHeader(http.StatusInternalServerError)
	}
}

// positionOf returns the place of a query's node, from 1, among those that run the next version.
func (d *fakeDatabase) positionOf(r *http.Request) int {
	d.mu.Lock()
	defer d.mu.Unlock()
	address, _, _ := strings.Cut(r.RemoteAddr, ":")
	if !slices.Contains(d.updated, address) {
		d.updated = append(d.updated, address)
	}
	return slices.Index(d.updated, address) + 1
}

// awaitExit returns a command's exit code and its last line apart from hints, and logs its output.
func (f fleet) awaitExit(b *backgroundCommand) (code int, lastLine string) {
	f.Helper()
	select {
	case err := <-b.done:
		code = f.exitCode(err)
	case <-time.After(waitTimeout):
		f.Fatal("timed out waiting for the command to exit")
	}
	output := strings.TrimSpace(b.out.String())
	f.Log(output)
	output, _, _ = strings.Cut(output, "\nhint: ")
	return code, output[strings.LastIndex(output, "\n")+1:]
}

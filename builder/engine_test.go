package builder_test

import (
	"net"
	"path/filepath"
	"testing"
	"time"

	"github.com/mesh-control/mesh/builder"
	"github.com/mesh-control/mesh/builder/engine"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/registry/registrytest"
	"github.com/mesh-control/mesh/schema"
)

// startHangingEngine returns an engine that accepts connections but never responds, as with a hung disk.
func startHangingEngine(t *testing.T) *engine.Engine {
	t.Helper()
	socket := filepath.Join(t.TempDir(), "engine.sock")
	listener, err := net.Listen("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = listener.Close() })
	e, err := engine.Open("unix://"+socket, "one")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = e.Close() })
	return e
}

func TestHangingEngineDoesNotBlockArchiveBuild(t *testing.T) {
	t.Parallel()
	r := newTestRig(t, "one", registrytest.Start(t))
	r.Engine = startHangingEngine(t)
	repo := testenv.Git(t)
	repo.Write("m/module.json", `{"name": "m", "artifacts": {"site": {"kind": "archive", "path": "site"}}, `+
		`"resources": [{"id": "f", "type": "archive", "artifact": "site", "path": "/srv/m"}]}`)
	repo.Write("m/site/index.html", "<p>hello</p>\n")
	repo.Commit("a site")
	r.mustBuild(schema.Job{Repository: repo.URL(), Path: "m"})
}

func TestHangingEngineDoesNotBlockStart(t *testing.T) {
	t.Parallel()
	b := &builder.Builder{Name: "one", Work: t.TempDir(), Engine: startHangingEngine(t)}
	started := make(chan error, 1)
	go func() { started <- b.Start(t.Context()) }()
	select {
	case err := <-started:
		if err != nil {
			t.Fatal(err)
		}
		_ = b.Close()
	case <-time.After(time.Minute):
		t.Fatal("Start blocked on an unresponsive engine")
	}
}

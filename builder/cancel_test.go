package builder_test

import (
	"context"
	"crypto/rand"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"

	"github.com/mesh-control/mesh/builder"
	"github.com/mesh-control/mesh/builder/buildertest"
	"github.com/mesh-control/mesh/internal/bus"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/registry/registrytest"
	"github.com/mesh-control/mesh/schema"
)

// cancelBuild cancels a build in the same way as the controller.
func cancelBuild(t *testing.T, mesh *buildertest.Mesh, id string) {
	t.Helper()
	err := mesh.Controller.Bind(t.Context(), bus.BuildsCancelled, bus.Binding{Exchange: bus.Answers, Key: bus.KeyBuildCancelled(id)})
	if err != nil {
		t.Fatal(err)
	}
}

// startHangingGitServer starts a server that never responds. It signals each request on the channel.
func startHangingGitServer(t *testing.T) (url string, requested chan struct{}) {
	t.Helper()
	requested = make(chan struct{}, 10)
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		requested <- struct{}{}
		<-r.Context().Done()
	}))
	t.Cleanup(server.Close)
	return server.URL + "/x.git", requested
}

func TestLongWorkerCancelsRunningBuildAndContinues(t *testing.T) {
	mesh := buildertest.New(t)
	r := newTestRig(t, "one", registrytest.Start(t))
	startWorker(t, r, mesh.Dial(mesh.BuilderURL("one")))
	url, requested := startHangingGitServer(t)
	id := rand.Text() // unique, because cancellations persist on the shared broker
	mesh.Order(schema.Job{ID: id, Repository: url, Path: "modules/a"})
	<-requested
	cancelBuild(t, mesh, id)
	result := mesh.Next()
	if result.ID != id || result.Outcome != schema.OutcomeCancelled || result.Error == nil || result.Error.Reason != builder.ReasonCancelled {
		t.Errorf("build %s: outcome = %s (%+v), want cancelled", result.ID, result.Outcome, result.Error)
	}
	left, err := os.ReadDir(filepath.Join(r.Work, "builds"))
	if err != nil || len(left) > 0 {
		t.Errorf("left behind: %v %v", left, err)
	}
	mesh.Order(schema.Job{ID: "next", Repository: "http://127.0.0.1:1/none.git"})
	if next := mesh.Next(); next.ID != "next" || next.Outcome != schema.OutcomeFailed {
		t.Errorf("build %s: outcome = %s, want build next to fail", next.ID, next.Outcome)
	}
	mesh.Settled()
}

// If a build is cancelled after it has published its artifacts, its outcome must still be "built".
func TestCancelDuringAnnounceStillReportsBuilt(t *testing.T) {
	mesh := buildertest.New(t)
	r := newTestRig(t, "one", registrytest.Start(t))
	repo := testenv.Git(t)
	writeSiteModule(repo, ".", "late")
	repo.Commit("a module")
	id := rand.Text()
	r.OnPhase = func(p schema.Phase) {
		if p != schema.PhaseAnnounce {
			return
		}
		late := bus.Binding{Exchange: bus.Answers, Key: bus.KeyBuildCancelled(id)}
		if err := mesh.Controller.Bind(context.Background(), bus.BuildsCancelled, late); err != nil {
			t.Error(err)
		}
	}
	startWorker(t, r, mesh.Dial(mesh.BuilderURL("one")))
	mesh.Order(schema.Job{ID: id, Repository: repo.URL()})
	result := mesh.Next()
	if result.Outcome != schema.OutcomeBuilt {
		t.Fatalf("outcome = %s (%+v), want built", result.Outcome, result.Error)
	}
	if _, err := r.client.Manifest(t.Context(), "late", result.Digest); err != nil {
		t.Error(err)
	}
	mesh.Settled()
}

func TestCancelledQueuedBuildNeverStarts(t *testing.T) {
	mesh := buildertest.New(t)
	r := newTestRig(t, "one", registrytest.Start(t))
	url, requested := startHangingGitServer(t)
	cancelBuild(t, mesh, "waits")
	mesh.Order(schema.Job{ID: "waits", Repository: url, Path: "modules/a"})
	startWorker(t, r, mesh.Dial(mesh.BuilderURL("one")))
	result := mesh.Next()
	if result.ID != "waits" || result.Outcome != schema.OutcomeCancelled || result.Error.Message != "cancelled before the build started" {
		t.Errorf("build %s: outcome = %s (%+v), want cancelled before starting", result.ID, result.Outcome, result.Error)
	}
	if len(requested) > 0 {
		t.Error("the cancelled build contacted the repository")
	}
	mesh.Settled()
}

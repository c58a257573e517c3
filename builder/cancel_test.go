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
	"github.com/mesh-control/mesh/internal/testenv"
	"github.com/mesh-control/mesh/registry/registrytest"
	"github.com/mesh-control/mesh/schema"
)

// cancelBuild does what the controller does to cancel a build.
func cancelBuild(t *testing.T, mesh *buildertest.Mesh, id string) {
	t.Helper()
	err := mesh.Controller.Bind(t.Context(), bus.BuildsCancelled, bus.Binding{Exchange: bus.Answers, Key: bus.KeyBuildCancelled(id)})
	if err != nil {
		t.Fatal(err)
	}
}

// silent is a repository that accepts and never answers, and counts who asked.
func silent(t *testing.T) (url string, asked chan struct{}) {
	t.Helper()
	asked = make(chan struct{}, 10)
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		asked <- struct{}{}
		<-r.Context().Done()
	}))
	t.Cleanup(server.Close)
	return server.URL + "/x.git", asked
}

func TestABuildUnderWayIsCancelledAndTheNextIsTaken(t *testing.T) {
	mesh := buildertest.New(t)
	r := newRig(t, "one", registrytest.Start(t))
	work(t, r, mesh.Dial(mesh.BuilderURL("one")))
	url, asked := silent(t)
	id := rand.Text() // the broker, which tests share, keeps what was cancelled
	mesh.Order(schema.Job{ID: id, Repository: url, Path: "modules/a"})
	<-asked
	cancelBuild(t, mesh, id)
	result := mesh.Next()
	if result.ID != id || result.Outcome != schema.OutcomeCancelled || result.Error == nil || result.Error.Reason != builder.ReasonCancelled {
		t.Errorf("%s ended %s: %+v", result.ID, result.Outcome, result.Error)
	}
	left, err := os.ReadDir(filepath.Join(r.Work, "builds"))
	if err != nil || len(left) > 0 {
		t.Errorf("left behind: %v %v", left, err)
	}
	mesh.Order(schema.Job{ID: "next", Repository: "http://127.0.0.1:1/none.git"})
	if next := mesh.Next(); next.ID != "next" || next.Outcome != schema.OutcomeFailed {
		t.Errorf("%s ended %s", next.ID, next.Outcome)
	}
	mesh.Settled()
}

// What is published by the time it is cancelled is told as what it is: built.
func TestCancelledWhileItAnnouncesIsAnnounced(t *testing.T) {
	mesh := buildertest.New(t)
	r := newRig(t, "one", registrytest.Start(t))
	repo := testenv.Git(t)
	writeSite(repo, ".", "late")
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
	work(t, r, mesh.Dial(mesh.BuilderURL("one")))
	mesh.Order(schema.Job{ID: id, Repository: repo.URL()})
	result := mesh.Next()
	if result.Outcome != schema.OutcomeBuilt {
		t.Fatalf("%s %+v", result.Outcome, result.Error)
	}
	if _, err := r.client.Manifest(t.Context(), "late", result.Digest); err != nil {
		t.Error(err)
	}
	mesh.Settled()
}

func TestABuildCancelledWhileItWaitedNeverBegins(t *testing.T) {
	mesh := buildertest.New(t)
	r := newRig(t, "one", registrytest.Start(t))
	url, asked := silent(t)
	cancelBuild(t, mesh, "waits")
	mesh.Order(schema.Job{ID: "waits", Repository: url, Path: "modules/a"})
	work(t, r, mesh.Dial(mesh.BuilderURL("one")))
	if result := mesh.Next(); result.ID != "waits" || result.Outcome != schema.OutcomeCancelled || result.Error.Message != "cancelled before it began" {
		t.Errorf("%s ended %s: %+v", result.ID, result.Outcome, result.Error)
	}
	if len(asked) > 0 {
		t.Error("the repository was asked all the same")
	}
	mesh.Settled()
}

package dashboard_test

import (
	"context"
	"net/http"
	"net/http/httptest"
	"net/url"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mesh-control/mesh/builder"
	"github.com/mesh-control/mesh/internal/bus"
	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/schema"
)

// startInspector starts a real builder that reads projects, and builds nothing.
func startInspector(m *reconciletest.Mesh) { startInspectorWith(m, bus.BuilderAccount) }

func startInspectorWith(m *reconciletest.Mesh, account func(node, password string) bus.Account) *bus.Conn {
	const node = "inspector"
	m.Join(node)
	reconciletest.Do(m, api.NodeCordon, api.NodeCordonIn{Node: node})
	reconciletest.Do(m, api.BuilderIssue, api.NodeRef{Node: node})
	private, public, err := pki.NewSealingKey()
	if err != nil {
		m.T.Fatal(err)
	}
	execSQL(m, `UPDATE mesh.builders SET public_key = $1 WHERE node = $2`, public, node)
	opener := func(purpose string) func(string, schema.Sealed) ([]byte, error) {
		return func(url string, sealed schema.Sealed) ([]byte, error) {
			return pki.OpenRepository(private, purpose, url, sealed)
		}
	}
	worker := &builder.Worker{Bus: m.Dial(node, account), Builder: &builder.Builder{
		Name: node, Work: m.T.TempDir(), Open: opener(pki.RepositoryCredential), OpenAccess: opener(pki.BuildAccess),
	}}
	if err := worker.Builder.Start(m.T.Context()); err != nil {
		m.T.Fatal(err)
	}
	var running sync.WaitGroup
	running.Go(func() { worker.RunInspections(m.T.Context()) })
	m.T.Cleanup(func() { running.Wait(); worker.Builder.Close() })
	return worker.Bus
}

func TestControllerReadsNoProjectWithoutABuilder(t *testing.T) {
	t.Parallel()
	root := signIn(reconciletest.Seeded(t, 1, 1), "root", admin)
	server := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { t.Error("the controller fetched the repository") }))
	defer server.Close()
	root.postPairs("/new", url.Values{}, "url", server.URL+"/shop.git").wantText("no builder")
	root.postPairs("/new/compose", url.Values{}, "name", "shop", "compose", "services: [").wantText("no builder")
}

func TestLaunchPlanNamesFieldsAndLeavesTheProjectsTextAlone(t *testing.T) {
	t.Parallel()
	m := reconciletest.New(t)
	startInspector(m)
	signIn(m, "root", admin).postPairs("/new/compose", url.Values{}, "name", "shop", "plain", "FLAGS=--host",
		"compose", "services: {worker: {image: 'tiny:1', command: ['${FLAGS}']}}").
		wantStatus(http.StatusOK).wantText("name it with the field Port", "FLAGS=--host is in module.json").wantNoText("--port")
}

func TestLongSlowRepositoryDelaysNoOtherInspection(t *testing.T) {
	t.Parallel()
	m := reconciletest.New(t)
	startInspector(m)
	var requests atomic.Int32
	held, release := context.WithCancel(t.Context())
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		requests.Add(1)
		<-held.Done()
		http.NotFound(w, r)
	}))
	t.Cleanup(server.Close)
	slow, err := api.InspectIn{Repository: server.URL + "/shop.git"}.Await(t.Context(), m, func() {
		defer release()
		other := reconciletest.Do(m, api.SnapshotInspect, api.InspectIn{Compose: launchedCompose, Options: schema.LaunchOptions{Name: "shop"}})
		if other.Proposal == nil {
			t.Errorf("other inspection = %+v, want a proposal", other)
		}
	})
	if err != nil {
		t.Fatal(err)
	}
	if slow.Refusal == nil || requests.Load() != 1 {
		t.Errorf("slow inspection = %+v after %d requests, want a refusal after 1", slow, requests.Load())
	}
}

func TestLongBuilderAccountOfAnEarlierReleaseGetsInspections(t *testing.T) {
	t.Parallel()
	m := reconciletest.New(t)
	conn := startInspectorWith(m, func(node, password string) bus.Account {
		account := bus.BuilderAccount(node, password)
		account.Read = "^builds$"
		return account
	})
	reconciletest.Until(t, "the builder is ready without the queue", conn.Ready)
	testenv.Eventually(t, 2*time.Minute, "the builder reads a project", func() bool {
		out, err := api.SnapshotInspect.Do(t.Context(), m, api.InspectIn{Compose: launchedCompose, Options: schema.LaunchOptions{Name: "shop"}})
		return err == nil && out.Proposal != nil
	})
}

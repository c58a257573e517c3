package registries_test

import (
	"maps"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/registry/registrytest"
	"github.com/mesh-control/mesh/schema"
)

type faultFunc func(n int, w http.ResponseWriter, r *http.Request, pass http.Handler)

// faultyRegistry is a registry behind a proxy that can inject faults.
type faultyRegistry struct {
	*registrytest.Registry
	fault    atomic.Pointer[faultFunc] // nil passes all requests through
	requests atomic.Int64              // requests since the fault was set
}

// addFaultyRegistry starts a fault-injecting proxy in front of store, and records the proxy as the registry
// that runs on node. If node is empty, the proxy replaces the installer's registry.
func (m *registryMesh) addFaultyRegistry(node string, store *registrytest.Registry) *faultyRegistry {
	m.t.Helper()
	f, front := &faultyRegistry{Registry: store}, registrytest.NewFront(m.t, store)
	reach := front.Reach()
	front.Spoil = func(_ int, w http.ResponseWriter, r *http.Request, pass http.Handler) {
		r.Header.Set("Authorization", "Bearer "+reach.Token) // the registry behind the proxy does not accept the mesh's tokens
		if fault := f.fault.Load(); fault != nil {
			(*fault)(int(f.requests.Add(1)), w, r, pass)
			return
		}
		pass.ServeHTTP(w, r)
	}
	m.Uses(inventory.Registry{Node: node, URL: reach.URL, Fingerprint: reach.Fingerprint})
	return f
}

func (f *faultyRegistry) injectFault(s faultFunc) {
	f.requests.Store(0)
	f.fault.Store(&s)
}

func (f *faultyRegistry) clearFault() { f.fault.Store(nil) }

// resetToInitialRegistry reactivates the initial registry and empties the other one.
func (m *registryMesh) resetToInitialRegistry(other *faultyRegistry) {
	m.t.Helper()
	other.clearFault()
	m.Transact(func(tx pgx.Tx) error {
		if _, err := tx.Exec(m.t.Context(), `DELETE FROM mesh.registry_copies`); err != nil {
			return err
		}
		return inventory.UseRegistry(m.t.Context(), tx, "")
	})
	other.Empty(m.t)
}

// waitForRegistryCopyFailure waits until a registry copy has failed and is due for a retry, and returns the
// target's status.
func (m *registryMesh) waitForRegistryCopyFailure(name string) api.Registry {
	m.t.Helper()
	var status api.Registry // not read again, because the retry clears the message
	waitUntil(m.t, "the copy to "+name+" waits", func() bool {
		status = m.registryStatus(name)
		return status.Copy.State == api.CopyWaiting
	})
	return status
}

// expectPullable checks that the modules and their images can be downloaded completely.
func (m *registryMesh) expectPullable(when string, store *registrytest.Registry, modules ...schema.Result) {
	m.t.Helper()
	for _, r := range modules {
		if err := registrytest.Pull(m.t.Context(), store.Client(m.t), registry.ManifestRepository(r.Module), r.Digest); err != nil {
			m.t.Errorf("%s: %v", when, err)
		}
		for name, built := range r.Manifest.Artifacts {
			if built.Kind != schema.KindImage {
				continue
			}
			if err := registrytest.Pull(m.t.Context(), store.Client(m.t), registry.ImageRepository(r.Module, name), built.Digest); err != nil {
				m.t.Errorf("%s: %v", when, err)
			}
		}
	}
}

// publishModuleVersion pushes a version of a module to the mesh's first registry, and records it as the module's
// current manifest.
func (m *registryMesh) publishModuleVersion(module, version string) schema.Result {
	m.t.Helper()
	r, err := reconciletest.Publish(m.t.Context(), m.first.Client(m.t), module, version)
	if err != nil {
		m.t.Fatal(err)
	}
	m.Hold(r)
	return r
}

func TestLongRegistryMoveRecoversFromFaults(t *testing.T) {
	m := newRegistryMesh(t)
	m.addLoopbackNode("n1")
	web := m.publishModuleVersion("web", "1")
	first, other := m.addFaultyRegistry("", m.first), m.addFaultyRegistry("n1", registrytest.Start(t))
	abort := func(n int, w http.ResponseWriter, r *http.Request, pass http.Handler) {
		if n >= 20 {
			panic(http.ErrAbortHandler)
		}
		pass.ServeHTTP(w, r)
	}
	failWith := func(status int) faultFunc {
		return func(n int, w http.ResponseWriter, r *http.Request, pass http.Handler) {
			if n < 20 {
				pass.ServeHTTP(w, r)
				return
			}
			w.WriteHeader(status)
		}
	}
	testFault := func(faulty *faultyRegistry, name string, fault faultFunc) {
		m.resetToInitialRegistry(other)
		faulty.injectFault(fault)
		mustCall(m.mesh, api.RegistryCopyStart, api.RegistryCopyIn{To: "n1", Use: true})
		if stalled := m.waitForRegistryCopyFailure("registry@n1"); stalled.InUse || !strings.Contains(stalled.Copy.Message, "the mesh still uses foundation") {
			t.Errorf("%s: copy = %+v, want the old registry still active", name, stalled.Copy)
		}
		faulty.clearFault()
		mustCall(m.mesh, api.RegistryCopyStart, api.RegistryCopyIn{To: "n1", Use: true})
		if moved := m.waitForRegistryCopy("registry@n1"); !moved.InUse || len(moved.Copy.Missing) > 0 {
			t.Errorf("%s: copy after recovery = %+v, want a complete move", name, moved.Copy)
		}
		m.expectPullable(name+", after recovery", other.Registry, web)
	}
	testFault(first, "source drops connections", abort)
	testFault(first, "source returns 503", failWith(http.StatusServiceUnavailable))
	testFault(other, "target drops connections", abort)
	for name, fault := range map[string]faultFunc{
		"500": failWith(http.StatusInternalServerError),
		"429": failWith(http.StatusTooManyRequests),
		"a truncated body": func(_ int, w http.ResponseWriter, r *http.Request, pass http.Handler) {
			if r.Method != http.MethodGet || !strings.Contains(r.URL.Path, "/manifests/") {
				pass.ServeHTTP(w, r)
				return
			}
			answer := httptest.NewRecorder()
			pass.ServeHTTP(answer, r)
			answer.Header().Del("Content-Length")
			maps.Copy(w.Header(), answer.Header())
			w.WriteHeader(answer.Code)
			_, _ = w.Write(answer.Body.Bytes()[:answer.Body.Len()/2])
		},
		"the wrong manifest": func(_ int, w http.ResponseWriter, r *http.Request, pass http.Handler) {
			if r.Method == http.MethodPut && strings.Contains(r.URL.Path, "/manifests/") {
				w.WriteHeader(http.StatusCreated)
				return
			}
			if r.Method == http.MethodGet && strings.Contains(r.URL.Path, "/manifests/") {
				_, _ = w.Write([]byte(`{"schemaVersion":2}`))
				return
			}
			pass.ServeHTTP(w, r)
		},
		"201 without storing the blob": func(_ int, w http.ResponseWriter, r *http.Request, pass http.Handler) {
			pass.ServeHTTP(w, r)
			if digest := r.URL.Query().Get("digest"); r.Method == http.MethodPut && digest != "" {
				other.Lose(t, digest)
			}
		},
	} {
		testFault(other, "target returns "+name, fault)
	}
}

// The test repeats a registry move, restarting the controller after a different number of registry requests
// each time.
func TestLongRegistryMoveResumesAfterRestart(t *testing.T) {
	m := newRegistryMesh(t)
	m.addLoopbackNode("n1")
	web := m.publishModuleVersion("web", "1")
	other := m.addFaultyRegistry("n1", registrytest.Start(t))
	other.injectFault(func(_ int, w http.ResponseWriter, r *http.Request, pass http.Handler) { pass.ServeHTTP(w, r) })
	mustCall(m.mesh, api.RegistryCopyStart, api.RegistryCopyIn{To: "n1", Use: true})
	m.waitForRegistryCopy("registry@n1")
	const kills = 8
	all := int(other.requests.Load()) * 9 / 10 // kill only within the first 90% of requests, because cross-repository blob mounts make their number vary
	after := 0                                 // number of restarts after the target registry became active
	for i := range kills {
		m.resetToInitialRegistry(other)
		stopAt, reached, ended := 1+i*(all-1)/(kills-1), make(chan struct{}), make(chan struct{})
		other.injectFault(func(n int, w http.ResponseWriter, r *http.Request, pass http.Handler) {
			if n == stopAt {
				close(reached)
			}
			if n >= stopAt {
				<-ended
				panic(http.ErrAbortHandler)
			}
			pass.ServeHTTP(w, r)
		})
		mustCall(m.mesh, api.RegistryCopyStart, api.RegistryCopyIn{To: "n1", Use: true})
		<-reached
		m.Stop()
		close(ended)
		other.clearFault()
		m.Start()
		if m.registryStatus("registry@n1").InUse {
			after++
			m.expectPullable("restarted after the switch", other.Registry, web)
		}
		mustCall(m.mesh, api.RegistryCopyStart, api.RegistryCopyIn{To: "n1", Use: true})
		if moved := m.waitForRegistryCopy("registry@n1"); !moved.InUse || len(moved.Copy.Missing) > 0 {
			t.Errorf("after a restart at request %d of %d: registry = %+v, want a complete move", stopAt, all, moved)
		}
		m.expectPullable("moved", other.Registry, web)
	}
	if after == 0 || after == kills {
		t.Errorf("%d of %d restarts came after the switch, want some before and some after", after, kills)
	}
}

func TestLongRegistryMoveRequiresCompleteContent(t *testing.T) {
	m := newRegistryMesh(t)
	m.addLoopbackNode("n1")
	web := m.publishModuleVersion("web", "1")
	other := m.addFaultyRegistry("n1", registrytest.Start(t))
	for name, digest := range map[string]string{
		"archive": web.Manifest.Artifacts["site"].Digest, "image": web.Manifest.Artifacts["server"].Digest, "manifest": web.Digest,
	} {
		m.resetToInitialRegistry(other)
		m.first.Lose(t, digest)
		mustCall(m.mesh, api.RegistryCopyStart, api.RegistryCopyIn{To: "n1", Use: true})
		stalled := m.waitForRegistryCopyFailure("registry@n1")
		if stalled.InUse {
			t.Errorf("the mesh moved without the %s of web", name)
		}
		for _, word := range []string{"the mesh still uses foundation", "modules/web (latest build)", "mesh build", "--lost"} {
			if !strings.Contains(stalled.Copy.Message, word) {
				t.Errorf("lost %s: message %q does not contain %q", name, stalled.Copy.Message, word)
			}
		}
		if lost := strings.Join(stalled.Copy.Missing, " "); !strings.Contains(lost, strings.TrimPrefix(digest, "sha256:")) {
			t.Errorf("lost %s is not listed as missing: %s", name, lost)
		}
		m.publishModuleVersion("web", "1")
		mustCall(m.mesh, api.RegistryCopyStart, api.RegistryCopyIn{To: "n1", Use: true})
		if moved := m.waitForRegistryCopy("registry@n1"); !moved.InUse {
			t.Errorf("registry after the rebuild = %+v, want active", moved)
		}
		m.expectPullable("moved", other.Registry, web)
	}
}

// A build that finishes during a registry move must be copied before the mesh switches registries. The test
// builds a module while the new registry is being verified, and makes the old registry fail right after the
// switch.
func TestLongRegistryMoveCopiesBuildBeforeSwitch(t *testing.T) {
	m := newRegistryMesh(t)
	m.addLoopbackNode("n1")
	web := m.publishModuleVersion("web", "1")
	first, other := m.addFaultyRegistry("", m.first), m.addFaultyRegistry("n1", registrytest.Start(t))
	var moved atomic.Bool
	first.injectFault(func(_ int, w http.ResponseWriter, r *http.Request, pass http.Handler) {
		var used string
		err := m.Pool.QueryRow(r.Context(), `SELECT node FROM mesh.registries WHERE in_use`).Scan(&used)
		if err != nil || used != "" {
			moved.Store(true)
			w.WriteHeader(http.StatusBadGateway)
			return
		}
		pass.ServeHTTP(w, r)
	})
	// Pause the registry move during its verification step. Only that step downloads module blobs from the
	// target registry, so block the first such download.
	checking, proceed := make(chan struct{}), make(chan struct{})
	var last atomic.Bool
	other.injectFault(func(_ int, w http.ResponseWriter, r *http.Request, pass http.Handler) {
		config := r.Method == http.MethodGet && strings.Contains(r.URL.Path, "/modules/web/blobs/")
		if config && last.CompareAndSwap(false, true) {
			close(checking)
			<-proceed
		}
		pass.ServeHTTP(w, r)
	})
	mustCall(m.mesh, api.RegistryCopyStart, api.RegistryCopyIn{To: "n1", Use: true})
	<-checking
	late := m.publishModuleVersion("late", "1")
	close(proceed)
	stalled := m.waitForRegistryCopyFailure("registry@n1")
	if !stalled.InUse || !moved.Load() || !strings.Contains(stalled.Copy.Message, "the mesh uses registry@n1 now") ||
		!strings.Contains(stalled.Copy.Message, "mesh registry move --to n1 --lost") {
		t.Errorf("registry = %+v, want active and stalled on the final copy", stalled)
	}
	m.expectPullable("after the switch", other.Registry, web, late)

	// Retry the stalled move to the new registry, then force it to finish with Lost. Lost declares the old
	// registry unrecoverable, so the remaining content is not copied.
	expectAPIError(m.mesh, api.RegistryCopyStart, api.RegistryCopyIn{To: "foundation", Use: true}, api.CodeConflict, "registry@n1", "--lost")
	mustCall(m.mesh, api.RegistryCopyStart, api.RegistryCopyIn{To: "n1", Use: true})
	mustCall(m.mesh, api.RegistryCopyStart, api.RegistryCopyIn{To: "n1", Use: true, Lost: true})
	if ended := m.waitForRegistryCopy("registry@n1"); !ended.InUse || len(ended.Copy.Missing) > 0 {
		t.Errorf("registry after skipping the final copy = %+v, want active and complete", ended)
	}
	if again := mustCall(m.mesh, api.RegistryCopyStart, api.RegistryCopyIn{To: "n1", Use: true}); !again.InUse || again.Copy.State != api.CopyDone {
		t.Errorf("repeated move = %+v, want active and done", again)
	}
}

// While the mesh is moving from registry A to registry B, an outage forces it to switch to registry C. The
// interrupted move to B must not resume when the outage ends.
func TestUnfinishedMoveDoesNotUndoLaterMove(t *testing.T) {
	m := newRegistryMesh(t)
	m.addLoopbackNode("n1")
	m.addLoopbackNode("n3")
	first, other := m.addFaultyRegistry("", m.first), m.addFaultyRegistry("n1", registrytest.Start(t))
	m.addFaultyRegistry("n3", registrytest.Start(t))
	mustCall(m.mesh, api.RegistryCopyStart, api.RegistryCopyIn{To: "n3"})
	m.waitForRegistryCopy("registry@n3")
	first.injectFault(func(_ int, w http.ResponseWriter, r *http.Request, pass http.Handler) {
		if m.registryStatus("registry@n1").InUse {
			w.WriteHeader(http.StatusBadGateway)
			return
		}
		pass.ServeHTTP(w, r)
	})
	mustCall(m.mesh, api.RegistryCopyStart, api.RegistryCopyIn{To: "n1", Use: true})
	if stalled := m.waitForRegistryCopyFailure("registry@n1"); !stalled.InUse {
		t.Fatalf("registry = %+v, want active", stalled)
	}
	mustCall(m.mesh, api.RegistryCopyStart, api.RegistryCopyIn{To: "n3", Use: true, Lost: true})
	m.waitForRegistryCopy("registry@n3")
	first.clearFault()
	other.clearFault()
	m.retryCopy("registry@n1")
	if r := m.registryStatus("registry@n3"); !r.InUse {
		t.Errorf("registries = %+v, want registry@n3 still active", mustCall(m.mesh, api.RegistryList, api.None{}).Registries)
	}
}

// retryCopy runs the copy reconciler for a registry and waits for it to finish.
func (m *registryMesh) retryCopy(name string) {
	m.t.Helper()
	m.Transact(func(tx pgx.Tx) error {
		return m.Host.Context().Work.Enqueue(m.t.Context(), tx, "registry.copy", name, time.Time{})
	})
	waitUntil(m.t, name+" has no copy queued", func() bool {
		var left int
		if err := m.Pool.QueryRow(m.t.Context(), `SELECT count(*) FROM mesh.work WHERE kind = 'registry.copy' AND key = $1`, name).Scan(&left); err != nil {
			m.t.Fatal(err)
		}
		return left == 0
	})
}

func TestRegistryCopyFollowsActiveRegistry(t *testing.T) {
	m := newRegistryMesh(t)
	m.addLoopbackNode("n1")
	m.addLoopbackNode("n3")
	other, backup := m.addFaultyRegistry("n1", registrytest.Start(t)), m.addFaultyRegistry("n3", registrytest.Start(t))
	backup.injectFault(func(_ int, w http.ResponseWriter, _ *http.Request, _ http.Handler) {
		w.WriteHeader(http.StatusBadGateway)
	})
	mustCall(m.mesh, api.RegistryCopyStart, api.RegistryCopyIn{To: "n3"})
	m.waitForRegistryCopyFailure("registry@n3")
	mustCall(m.mesh, api.RegistryCopyStart, api.RegistryCopyIn{To: "n1", Use: true})
	m.waitForRegistryCopy("registry@n1")
	shop, err := reconciletest.Publish(t.Context(), other.Client(t), "shop", "1")
	if err != nil {
		t.Fatal(err)
	}
	backup.clearFault()
	m.retryCopy("registry@n3")
	if target := m.waitForRegistryCopy("registry@n3"); target.Copy.From != "registry@n1" || target.InUse {
		t.Errorf("copy source = %s, want registry@n1 and an inactive target: %+v", target.Copy.From, target)
	}
	m.expectPullable("the backup", backup.Registry, shop)
}

// Retention deletes content from the source registry during a move. Everything that is still needed must
// reach the target registry.
func TestRetentionDuringMovePreservesNeededContent(t *testing.T) {
	m := newRegistryMesh(t)
	m.addLoopbackNode("n1")
	old, web := m.publishModuleVersion("web", "1"), m.publishModuleVersion("web", "2")
	other := m.addFaultyRegistry("n1", registrytest.Start(t))
	retain := func() api.Retention {
		var run api.Retention // both calls are long polls, which can return before the work is finished
		waitUntil(t, "retention is planned", func() bool {
			run = mustCall(m.mesh, api.RegistryPlan, api.RegistryPlanIn{ID: run.ID, Keep: 1})
			return run.State != api.RetentionLooking
		})
		if run.State != api.RetentionPlanned {
			return run
		}
		waitUntil(t, "retention ends", func() bool {
			run = mustCall(m.mesh, api.RegistryRetain, api.RegistryRetainIn{ID: run.ID})
			return run.State == api.RetentionDone || run.State == api.RetentionFailed
		})
		return run
	}
	reached, proceed := make(chan struct{}), make(chan struct{})
	other.injectFault(func(n int, w http.ResponseWriter, r *http.Request, pass http.Handler) {
		if n == 10 {
			close(reached)
		}
		if n >= 10 {
			<-proceed
		}
		pass.ServeHTTP(w, r)
	})
	mustCall(m.mesh, api.RegistryCopyStart, api.RegistryCopyIn{To: "n1", Use: true})
	<-reached
	if out := retain(); out.State != api.RetentionDone || out.Deleted == 0 || out.Failed > 0 {
		t.Errorf("retention during the move = %+v, want done with deletions and no failures", out)
	}
	if err := m.first.Client(t).Resolve(t.Context(), "modules/web", old.Digest); !registry.NotFound(err) {
		t.Errorf("resolve unneeded manifest = %v, want not found", err)
	}
	close(proceed)
	if moved := m.waitForRegistryCopy("registry@n1"); !moved.InUse || len(moved.Copy.Missing) > 0 {
		t.Errorf("registry = %+v, want active and complete", moved)
	}
	m.expectPullable("old registry", m.first, web)
	m.expectPullable("new registry", other.Registry, web)
	if out := retain(); out.State != api.RetentionDone || out.Failed > 0 {
		t.Errorf("retention after the move = %+v, want done without failures", out)
	}
	m.expectPullable("retained", other.Registry, web)
}

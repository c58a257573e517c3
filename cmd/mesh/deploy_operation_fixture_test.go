package main

import (
	"context"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/cmd/mesh/internal/buildwatch"
	"github.com/mesh-control/mesh/internal/bus"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/schema"
)

// buildingMesh is a shopMesh in which shop has numbered commits and a builder, and whose controller can restart.
type buildingMesh struct {
	*shopMesh
	head       atomic.Int64
	needsClock atomic.Bool // new builds of shop require the provision of the module clock
	building   sync.Mutex  // locked to pause the builder
	handler    atomic.Pointer[http.Handler]
}

func newBuildingMesh(t *testing.T) *buildingMesh {
	t.Helper()
	m := &buildingMesh{shopMesh: newShopMesh(t)}
	m.handler.Store(new(m.Handler()))
	m.operator = newOperator(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		handler := m.handler.Load()
		if handler == nil {
			panic(http.ErrAbortHandler)
		}
		(*handler).ServeHTTP(w, r)
	}))
	m.Transact(func(tx pgx.Tx) error { return extension.PutOperator(t.Context(), tx, "anna", m.file.Token) })
	m.execSQL(`CREATE OR REPLACE TRIGGER poll_at_once BEFORE UPDATE ON catalogue.repositories FOR EACH ROW EXECUTE FUNCTION catalogue.poll_at_once()`)
	m.execSQL(`ALTER TABLE catalogue.ref_reads ALTER result SET DEFAULT '{"earlier": {}}'`) // no commit follows another
	m.Builder("n1", m.build)
	m.AwaitReader(bus.Builds)
	m.commit()
	m.change("deploy shop --exclude n1,n3", "n2=1")
	return m
}

var clockProvision = schema.Provision{Name: "time", Scope: "node", Port: 123}

func (m *buildingMesh) build(work reconciletest.Work) *schema.Result {
	version := m.head.Load()
	for earlier := range version {
		if work.Ref == hex40("shop"+strconv.FormatInt(earlier, 10)) {
			version = earlier
		}
	}
	work.Say(schema.PhaseClone, "")
	m.building.Lock()
	defer m.building.Unlock()
	if work.Module == "clock" {
		return new(builtResult("clock", "1", func(m *schema.Manifest) {
			m.Source.Repository, m.Provides = work.Repository, []schema.Provision{clockProvision}
		}))
	}
	manifest := *shopBuild(strconv.FormatInt(version, 10)).Manifest
	if m.needsClock.Load() {
		manifest.Requires = append(manifest.Requires, schema.Requirement{Name: clockProvision.Name})
	}
	return new(reconciletest.Result(manifest))
}

// commit gives shop a new commit, and returns its version.
func (m *buildingMesh) commit() string {
	version := strconv.FormatInt(m.head.Add(1), 10)
	m.Source("shop", version)
	return version
}

// deployNew deploys a new commit, and returns its version.
func (m *buildingMesh) deployNew() string {
	m.t.Helper()
	version := m.commit()
	m.change("deploy shop", "n2="+version)
	return version
}

// pauseAt keeps deploys from passing a step, until resume is called.
func (m *buildingMesh) pauseAt(step api.OperationStep) (resume func()) {
	switch step {
	case api.DeployPoll:
		m.execSQL(`ALTER TABLE catalogue.repositories DISABLE TRIGGER poll_at_once`)
		return func() {
			m.execSQL(`ALTER TABLE catalogue.repositories ENABLE TRIGGER poll_at_once; UPDATE catalogue.repositories SET url = url`)
		}
	case api.DeployBuild:
		m.building.Lock()
		resume = sync.OnceFunc(m.building.Unlock)
		m.t.Cleanup(resume)
		return resume
	case api.DeployPlan:
		m.execSQL(`INSERT INTO mesh.module_holds (module, run, kind, owner, after_release) VALUES ('shop', 'run', 'move', 'shop', 0)`)
		return func() { m.execSQL(`DELETE FROM mesh.module_holds`) }
	}
	m.locked(func() { m.off, m.missed = "n2", func() {} })
	return func() {
		var apply func()
		m.locked(func() { m.off, apply = "", m.missed })
		apply()
	}
}

// startDeploy runs a deploy until it waits in a step. stop ends the command as a signal does.
func (m *buildingMesh) startDeploy(step api.OperationStep) (stop context.CancelCauseFunc, exited <-chan result) {
	ctx, stop := context.WithCancelCause(m.t.Context())
	done := make(chan result, 1)
	go func() { done <- m.runWithInput(ctx, "", nil, strings.Fields("deploy shop -y --timeout=2m")...) }()
	m.awaitOperation("the deploy is in the step "+string(step), func(op api.Operation) bool {
		waits := (step != api.DeployRelease || op.Applying) && (step != api.DeployBuild || len(op.Builds) > 0)
		return !op.Done() && op.Step == step && waits
	})
	return stop, done
}

// awaitOperation waits until the newest operation meets a condition.
func (m *buildingMesh) awaitOperation(description string, condition func(api.Operation) bool) (op api.Operation) {
	m.t.Helper()
	reconciletest.Until(m.t, description, func() bool {
		op = reconciletest.Do(m.Mesh, api.OperationList, api.OperationListIn{Limit: 1}).Operations[0]
		return condition(op)
	})
	return op
}

// wantResult waits until the newest operation and its builds have ended.
func (m *buildingMesh) wantResult(state api.OperationState, version string) api.Operation {
	m.t.Helper()
	op := m.awaitOperation("the operation has ended", api.Operation.Done)
	for _, id := range op.Builds {
		reconciletest.Until(m.t, "the build has ended", func() bool {
			return buildwatch.IsBuildFinished(reconciletest.Do(m.Mesh, api.BuildShow, api.BuildShowIn{ID: id}).Build)
		})
	}
	if got := m.versions(); op.State != state || got != "n2="+version {
		m.t.Fatalf("state = %s (%+v), versions = %q, want %s and n2=%s", op.State, op.Error, got, state, version)
	}
	return op
}

func (m *buildingMesh) restartController() {
	m.handler.Store(nil)
	m.Stop()
	m.Start()
	m.handler.Store(new(m.Handler()))
}

// scenario runs a subtest on the shared mesh, and stops the test if it fails.
func (m *buildingMesh) scenario(t *testing.T, name string, test func(*testing.T)) {
	t.Helper()
	defer func() { m.t = t }()
	if !t.Run(name, func(t *testing.T) { m.t = t; test(t) }) {
		t.FailNow()
	}
}

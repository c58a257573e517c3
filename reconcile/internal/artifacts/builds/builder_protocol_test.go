package builds_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/mesh-control/mesh/internal/bus"
	"github.com/mesh-control/mesh/internal/protocol/inspection"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/schema"
)

const upgradeBuilder = "mesh build builder && mesh assign builder --node n1 --latest && mesh deploy builder --no-build"

func (m *mesh) startOutdatedBuilder(node string) {
	m.OutdatedBuilder(node, func(work reconciletest.Work) *schema.Result { return successfulBuildFunc("1")(work.Job) })
	m.AwaitReader(bus.Builds)
}

func (m *mesh) requestShop() []api.Build {
	m.Source("shop", "1")
	return mustCall(m, api.BuildRequest, api.BuildRequestIn{Modules: []string{"shop"}}).Builds
}

func (m *mesh) awaitRefusal() {
	waitUntil(m.t, "a builder refuses the job", func() (refused bool) {
		err := m.Pool.QueryRow(m.t.Context(), `SELECT bool_or(refusals > 0) FROM mesh.builds`).Scan(&refused)
		return err == nil && refused
	})
}

func TestOutdatedBuilderBuildsOnlyTheUpgrade(t *testing.T) {
	m := newMesh(t)
	m.Join("n1")
	mustCall(m, api.BuilderIssue, api.NodeRef{Node: "n1"})
	m.startOutdatedBuilder("n1")
	got := m.WaitForBuilds(m.requestShop())[0].Error
	if got == nil || got.Reason != schema.ReasonBuilderOutdated || !strings.Contains(got.Message, "on n1") || got.Remedy != upgradeBuilder {
		t.Errorf("error = %+v, want BuilderOutdated for n1 with the remedy %q", got, upgradeBuilder)
	}
	if builders := mustCall(m, api.BuilderList, api.None{}).Builders; !builders[0].Outdated {
		t.Errorf("builders = %+v, want an outdated one", builders)
	}

	upgrade := []string{"builder", "catalogue", "controller", "host"}
	for _, module := range upgrade {
		m.Source(module, "1")
	}
	states := map[string]string{}
	for _, build := range m.WaitForBuilds(mustCall(m, api.BuildRequest, api.BuildRequestIn{Behind: true}).Builds) {
		states[build.Module] = build.State
	}
	if states["shop"] != "failed" || slices.ContainsFunc(upgrade, func(module string) bool { return states[module] != "built" }) {
		t.Errorf("states = %v, want shop tried again and failed, and %v built", states, upgrade)
	}
}

func TestRefusedJobGoesToABuilderOfThisProtocol(t *testing.T) {
	m := newMesh(t)
	m.startOutdatedBuilder("old")
	m.StartBuilder("new", successfulBuildFunc("1"))
	waitUntil(t, "both builders consume", func() bool { return mustCall(m, api.BuildRequest, api.BuildRequestIn{Behind: true}).Consumers == 2 })
	for range 2 { // the broker alternates, so one of these goes to the old builder first
		if got := m.WaitForBuilds(m.requestShop())[0]; got.State != "built" || got.Builder != "new" {
			t.Errorf("build = %s by %q, want built by new", got.State, got.Builder)
		}
	}
	m.awaitRefusal()
}

func TestBuildQueuedUnderThePreviousControllerWaitsForTheNewBuilder(t *testing.T) {
	m := newMesh(t)
	builds := m.requestShop()
	m.Stop()
	m.Start()
	m.startOutdatedBuilder("old")
	m.awaitRefusal()
	m.StartBuilder("new", successfulBuildFunc("1"))
	if got := m.WaitForBuilds(builds)[0]; got.State != "built" {
		t.Errorf("state = %s (%+v), want built", got.State, got.Error)
	}
}

func TestRefusalByABuilderOfThisProtocol(t *testing.T) {
	for reason, want := range map[string]string{
		schema.ReasonBuilderOutdated: "built", // the previous controller published the job
		schema.ReasonMalformedJob:    "failed",
	} {
		t.Run(reason, func(t *testing.T) {
			m := newMesh(t)
			refused := false
			m.StartBuilder("n1", func(job schema.Job) *schema.Result {
				if refused {
					return successfulBuildFunc("1")(job)
				}
				refused = true
				result := failedResult(job, "refused")
				result.Error.Reason = reason
				return result
			})
			if got := m.WaitForBuilds(m.requestShop())[0]; got.State != want {
				t.Errorf("state = %s (%+v), want %s", got.State, got.Error, want)
			}
		})
	}
}

func TestOutdatedBuilderReadsNoProject(t *testing.T) {
	m := newMesh(t)
	m.Join("n1")
	mustCall(m, api.BuilderIssue, api.NodeRef{Node: "n1"})
	conn := m.Dial("n1", bus.BuilderAccount)
	var consuming sync.WaitGroup
	t.Cleanup(consuming.Wait)
	consuming.Go(func() {
		_ = conn.Consume(t.Context(), bus.Inspections, 1, func(_ context.Context, d bus.Delivery) error {
			id := d.CorrelationID
			m.Publish(conn, bus.Message{Exchange: bus.Answers, Key: bus.KeyBuildProgress(id), CorrelationID: id, Type: inspection.AnswerType}, inspection.Answer{ID: id})
			return nil
		})
	})
	m.AwaitReader(bus.Inspections)
	_, err := api.SnapshotInspect.Do(t.Context(), m, api.InspectIn{Toolchain: "go", Options: schema.LaunchOptions{Name: "shop"}})
	if got, ok := errors.AsType[*api.Error](err); !ok || got.Remedy != upgradeBuilder {
		t.Errorf("error = %#v, want the remedy %q", err, upgradeBuilder)
	}
}

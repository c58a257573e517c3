package releases_test

import (
	"strconv"
	"testing"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/schema"
)

func controllerOfProtocol(version string, protocol int) schema.Manifest {
	return newManifest("controller", version, func(m *schema.Manifest) {
		m.Resources[0].ID = "server"
		m.Resources[0].Env = map[string]string{"MESH_PROTOCOL": strconv.Itoa(protocol)}
	})
}

func TestPreviousControllerCanReturnUntilTheNewOneIsHealthy(t *testing.T) {
	t.Parallel()
	m := newMesh(t)
	node := m.AddNode("n1", "container-runtime")
	m.AddNode("dead", "container-runtime")
	node.ConsumeDeclarations()
	var last schema.Declaration
	push := func(manifest schema.Manifest) {
		t.Helper()
		m.RecordBuilds(manifest)
		waitUntil(t, "the node is behind", func() bool { return m.PlanNode("n1").Behind })
		m.PlanAndPush("n1")
		last = node.WaitForDeclarationAfter(last)
	}
	report := func(phase string) {
		node.Report(func(r *schema.Report) {
			reconciletest.Applied(r, last)
			r.Resources = []schema.ResourceStatus{{ID: "controller/server", Type: "container", Phase: phase}}
		})
	}
	finished := func() bool {
		done, err := store.Value[bool](t.Context(), m.Pool, "look for the table", `SELECT to_regclass('mesh.finished') IS NOT NULL`)
		failOn(t, err)
		return done
	}
	awaitPolls := func() {
		t.Helper()
		seen := map[string]bool{}
		waitUntil(t, "the window was checked twice", func() bool {
			due, err := store.Value[string](t.Context(), m.Pool, "read the next check", `SELECT coalesce(max(due)::text, '') FROM mesh.work WHERE kind = 'window.close'`)
			failOn(t, err)
			seen[due] = true
			return len(seen) > 2 || due == ""
		})
	}
	previous := controllerOfProtocol("1", schema.Protocol-1)
	m.RecordBuilds(previous)
	m.Assign("controller", "n1")
	push(previous)
	report("running")

	m.Stop()
	m.Config.Plugins = []extension.Extension{extension.Plugin("late", extension.Extension{
		Migrations: []extension.Migration{{Name: "late/0001_finish", SQL: "-- phase: finishing\nCREATE TABLE finished ()"}},
	})}
	m.Start()
	if awaitPolls(); finished() {
		t.Fatal("the finishing migration ran while the previous controller was declared")
	}
	push(controllerOfProtocol("2", schema.Protocol))
	report("starting")
	if awaitPolls(); finished() {
		t.Fatal("the finishing migration ran before the new controller was healthy")
	}
	report("running")
	waitUntil(t, "the finishing migration has run", finished)

	plan := mustCall(m, api.ReleasePreview, api.ReleaseIn{Module: "controller", Kind: api.ReleaseRollback})
	if len(plan.Blocked) != 1 || plan.Blocked[0].Reason != compose.ControlPlaneOutdated {
		t.Errorf("a rollback is blocked by %+v, want ControlPlaneOutdated", plan.Blocked)
	}
	m.RecordBuilds(controllerOfProtocol("3", schema.Protocol-1))
	waitUntil(t, "a push holds the earlier controller back", func() bool {
		blocked := m.PlanNode("n1").Blocked
		return len(blocked) == 1 && blocked[0].Reason == compose.ControlPlaneOutdated
	})
}

package capacity_test

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/schema"
)

// healMesh is a mesh of three nodes that records releases instead of running them.
type healMesh struct {
	*mesh
	releases *releaseRecorder
}

type releaseRecorder struct {
	extension.Workflows
	started []api.ReleaseWorkflow
}

func (r *releaseRecorder) Start(_ context.Context, _ pgx.Tx, _ string, input any) (string, error) {
	r.started = append(r.started, input.(api.ReleaseWorkflow))
	return "1", nil
}

func newHealMesh(t *testing.T) healMesh {
	t.Helper()
	releases := &releaseRecorder{}
	m := newMesh(t, func(s *setup) {
		s.more = []extension.Extension{{Name: "recorder", Gives: extension.Ports{Workflows: releases}}}
	})
	for _, node := range []string{"n1", "n2", "n3"} {
		m.addNode(node, 0, nil)
	}
	return healMesh{m, releases}
}

// placeOnN1 places one replica on n1, and leaves it free to move.
func (m healMesh) placeOnN1(module string, heal bool, change func(*schema.Manifest)) {
	m.recordBuild(module, change)
	mustCall(m.mesh, api.PlacementPut, api.PlaceIn{Module: module, Heal: &heal, Wanted: &api.Wanted{Exclude: []string{"n2", "n3"}}})
	mustCall(m.mesh, api.PlacementPut, api.PlaceIn{Module: module, Wanted: &api.Wanted{}})
}

func (m healMesh) deployOnN1(module string, heal bool, change func(*schema.Manifest)) {
	m.placeOnN1(module, heal, change)
	n1 := m.machines["n1"]
	n1.Resources = append(n1.Resources, schema.ResourceStatus{ID: module + "/run", Type: schema.TypeContainer, Phase: "running"})
	m.sendReports("n1")
}

// reportFor advances the clock while only the given nodes report, as often as real hosts do.
func (m healMesh) reportFor(duration time.Duration, nodes ...string) {
	for ; duration > 0; duration -= 15 * time.Second {
		m.Advance(15 * time.Second)
		m.sendReports(nodes...)
	}
}

func (m healMesh) reason(module string) string {
	return mustCall(m.mesh, api.ReservationList, api.ReservationListIn{Module: module}).Reservations[0].Reason
}

func TestHealReplacesOnlyDeployedStatelessReplicasWithThePolicy(t *testing.T) {
	t.Parallel()
	m := newHealMesh(t)
	m.deployOnN1("web", true, nil)
	m.deployOnN1("plain", false, nil)
	m.placeOnN1("unpushed", true, nil)
	m.deployOnN1("db", true, func(d *schema.Manifest) {
		d.Provides = []schema.Provision{{Name: "sql", Scope: "mesh"}}
		d.Resources[0].Mounts = []schema.Mount{{Volume: "data", Target: "/data"}}
	})
	m.deployOnN1("shop", true, func(d *schema.Manifest) { d.Requires = []schema.Requirement{{Name: "sql"}} })

	m.reportFor(30*time.Second, "n2", "n3")
	expectEqual(t, "nodes after two missed reports", m.assignedNodes("web"), []string{"n1"})
	m.reportFor(15*time.Second, "n2", "n3")
	want := []api.ReleaseWorkflow{{
		Module: "web", Kind: api.ReleaseScale, Nodes: append([]string{"n1"}, m.assignedNodes("web")...),
		By: "heal policy", Reason: "replace the replica on n1",
	}}
	expectEqual(t, "releases", m.releases.started, want)
	for module, reason := range map[string]string{"plain": "", "db": "has the data of db", "shop": "would need db on n1"} {
		expectEqual(t, "nodes of "+module, m.assignedNodes(module), []string{"n1"})
		if got := m.reason(module); !strings.Contains(got, reason) {
			t.Errorf("reason of %s = %q, want it to contain %q", module, got, reason)
		}
	}
	m.reportFor(30*time.Second, "n1", "n2", "n3")
	expectEqual(t, "reason after the node returned", m.reason("db"), "")

	for _, module := range []string{"web", "unpushed", "db", "shop"} {
		mustCall(m.mesh, api.PlacementPut, api.PlaceIn{Module: module, Heal: new(false)})
	}
	m.advanceClockWithHeartbeats(9*time.Minute, "n1")
	expectEqual(t, "plain is still on n1", slices.Contains(m.assignedNodes("plain"), "n1"), false)
	expectEqual(t, "releases after a move without the policy", m.releases.started, want)
}

func TestHealMovesNothingDuringOutages(t *testing.T) {
	t.Parallel()
	m := newHealMesh(t)
	m.deployOnN1("web", true, nil)
	for name, outage := range map[string]func(){
		"most nodes lost": func() { m.reportFor(8*time.Minute, "n3") },
		"broker outage that n1 notices first and recovers from last": func() {
			m.reportFor(15*time.Second, "n2", "n3")
			m.Advance(2 * time.Minute)
			m.reportFor(45*time.Second, "n2", "n3")
		},
		"broker restart between two reports": func() {
			m.reportFor(15*time.Second, "n2", "n3")
			for _, node := range []string{"n2", "n3"} {
				m.setInventory(node, schema.InventoryMachine, schema.Machine{Session: "second"})
			}
			m.reportFor(30*time.Second, "n2", "n3")
		},
	} {
		outage()
		m.sendReports()
		m.reportFor(time.Minute, "n1", "n2", "n3")
		expectEqual(t, name, m.assignedNodes("web"), []string{"n1"})
	}
	expectEqual(t, "releases during the outages", len(m.releases.started), 0)
	m.reportFor(45*time.Second, "n2", "n3")
	expectEqual(t, "releases after a real loss", len(m.releases.started), 1)
}

func TestHealAvoidsNodeThatFailedAtTheSameMoment(t *testing.T) {
	t.Parallel()
	m := newHealMesh(t)
	m.deployOnN1("web", true, nil)
	m.addNode("n4", 0, nil)
	mustCall(m.mesh, api.PlacementPut, api.PlaceIn{Module: "web", Wanted: &api.Wanted{Exclude: []string{"n3", "n4"}}})
	m.reportFor(15*time.Second, "n2", "n3", "n4")
	m.reportFor(30*time.Second, "n3", "n4")
	expectEqual(t, "nodes while n2 is late", m.assignedNodes("web"), []string{"n1"})
	m.reportFor(30*time.Second, "n2", "n3", "n4")
	expectEqual(t, "nodes after n2 returned", m.assignedNodes("web"), []string{"n2"})
}

func TestScaleDownRemovesUnreachableReplicaFirst(t *testing.T) {
	t.Parallel()
	m := newHealMesh(t)
	m.deployOnN1("web", false, nil)
	m.Advance(time.Second) // the oldest replica is normally removed last
	mustCall(m.mesh, api.PlacementPut, api.PlaceIn{Module: "web", Replicas: new(3)})
	m.reportFor(45*time.Second, "n2", "n3")
	mustCall(m.mesh, api.PlacementPut, api.PlaceIn{Module: "web", Replicas: new(2)})
	expectEqual(t, "nodes", m.assignedNodes("web"), []string{"n2", "n3"})
}

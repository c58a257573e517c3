package capacity_test

import (
	"testing"
	"time"

	"github.com/mesh-control/mesh/reconcile/api"
)

func TestRaisingQuotaPlacesPendingReservation(t *testing.T) {
	t.Parallel()
	m := newMesh(t, nil)
	mustCall(m, api.QuotaSet, api.Quota{Limits: map[string]int64{"gpu": 1}})
	m.recordBuild("train", withGPUClaim(1))
	mustCall(m, api.PlacementPut, api.PlaceIn{Module: "train", Replicas: new(1)})
	m.recordBuild("train", withGPUClaim(2))
	m.addNode("n1", 2, nil)
	expectEqual(t, "nodes while over the quota", m.assignedNodes("train"), nil)
	mustCall(m, api.QuotaSet, api.Quota{Limits: map[string]int64{"gpu": 2}})
	m.Settle()
	expectEqual(t, "nodes after raising the quota", m.assignedNodes("train"), []string{"n1"})
}

func TestRebuildRecordsUsageAtOldDemand(t *testing.T) {
	t.Parallel()
	m := newMesh(t, nil)
	m.addNode("n1", 2, nil)
	m.recordBuild("train", withGPUClaim(1))
	mustCall(m, api.PlacementPut, api.PlaceIn{Module: "train", Replicas: new(1)})
	m.Settle()
	m.advanceClockWithHeartbeats(30 * time.Second)
	m.recordBuild("train", withGPUClaim(2))
	expectEqual(t, "GPU seconds", m.queryInt(`SELECT coalesce(sum(amount), 0)::int FROM mesh.capacity_usage WHERE what = 'gpu'`), 30)
}

package delivery_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/internal/release/delivery"
	"github.com/mesh-control/mesh/schema"
)

// reportGPUs sends a node report with a device /dev/gpuN for each N in numbers, and waits until the report is
// stored. The wait checks only the device count, so consecutive calls must report different counts.
func (m *mesh) reportGPUs(n *fakeHost, numbers ...int) {
	m.t.Helper()
	var devices []string
	for _, number := range numbers {
		devices = append(devices, fmt.Sprintf(`{"class":"gpu","path":"/dev/gpu%d"}`, number))
	}
	n.Report(func(r *schema.Report) {
		r.Capabilities = []string{schema.CapabilityContainers}
		r.Inventory = map[string]json.RawMessage{schema.InventoryDevices: json.RawMessage("[" + strings.Join(devices, ",") + "]")}
	})
	waitUntil(m.t, "the devices are stored", func() bool {
		node := mustCall(m, api.CapacityShow, api.CapacityIn{}).Nodes[0]
		return len(node.Devices) == len(numbers) && node.Closed == ""
	})
}

func gpuManifest(module string, gpus int) schema.Manifest {
	return newManifest(module, fmt.Sprint(gpus), func(d *schema.Manifest) {
		if gpus > 0 {
			d.Claims = []schema.Claim{{Device: "gpu", Count: gpus}}
		}
	})
}

// pushAndExpectDevices pushes to node n1 and checks that the module's container has wantDevices. If
// wantBlockedMessage is set, it also expects a module to be blocked for lack of devices, with that message.
func (m *mesh) pushAndExpectDevices(module, wantDevices, wantBlockedMessage string) {
	m.t.Helper()
	m.expectDevices(m.PlanAndPush("n1"), module, wantDevices, wantBlockedMessage)
}

// releaseAndExpectDevices also applies each declaration until the push has ended, because a release waits for the module's last one.
func (m *mesh) releaseAndExpectDevices(n *fakeHost, module, wantDevices, wantBlockedMessage string) {
	m.t.Helper()
	push := m.PlanAndPush(n.Name)
	waitUntil(m.t, "the push has ended", func() bool {
		pushed, err := delivery.LastPushed(m.t.Context(), m.Pool, n.Name)
		if err != nil {
			m.t.Fatal(err)
		}
		if pushed != nil {
			n.ReportApplied(*pushed)
		}
		return mustCall(m, api.DeliveryWatch, api.DeliveryWatchIn{Generations: map[string]int64{n.Name: push.Generation}, NoWait: true}).Done
	})
	m.expectDevices(push, module, wantDevices, wantBlockedMessage)
}

func (m *mesh) expectDevices(push api.NodePush, module, wantDevices, wantBlockedMessage string) {
	m.t.Helper()
	blocked := push.Blocked
	if (len(blocked) > 0) != (wantBlockedMessage != "") || !strings.Contains(api.Messages(blocked), wantBlockedMessage) ||
		(len(blocked) > 0 && blocked[0].Reason != compose.DeviceUnavailable) {
		m.t.Errorf("blocked = %+v, want the shortage %q", blocked, wantBlockedMessage)
	}
	pushed, err := delivery.LastPushed(m.t.Context(), m.Pool, "n1")
	if err != nil {
		m.t.Fatal(err)
	}
	if got := strings.Join(findResource(m.t, *pushed, module+"/run").Devices, " "); got != wantDevices {
		m.t.Errorf("devices of %s = %q, want %q", module, got, wantDevices)
	}
}

func TestLongContainerDevicesFollowTheClaim(t *testing.T) {
	t.Parallel()
	for name, deploy := range map[string]func(*mesh){
		"assigned": func(m *mesh) { m.Assign("train", "n1") },
		"placed":   func(m *mesh) { mustCall(m, api.PlacementPut, api.PlaceIn{Module: "train"}) },
	} {
		t.Run(name, func(t *testing.T) {
			m := newMesh(t)
			node := m.AddNode("n1", schema.CapabilityContainers)
			m.reportGPUs(node, 0, 1, 2)
			m.RecordBuilds(gpuManifest("video", 1), gpuManifest("train", 2))
			m.Assign("video", "n1")
			deploy(m)
			m.releaseAndExpectDevices(node, "video", "/dev/gpu0", "")
			m.releaseAndExpectDevices(node, "train", "/dev/gpu1 /dev/gpu2", "")

			m.RecordBuilds(gpuManifest("train", 1))
			m.releaseAndExpectDevices(node, "train", "/dev/gpu1", "")
			rollback := api.RollbackIn{Node: "n1", To: 1}
			rollback.Hash = mustCall(m, api.DeliveryRollbackPlan, rollback).Plan.Hash
			mustCall(m, api.DeliveryRollback, rollback)
			m.releaseAndExpectDevices(node, "train", "/dev/gpu1 /dev/gpu2", "")

			m.RecordBuilds(gpuManifest("train", 3))
			m.releaseAndExpectDevices(node, "train", "/dev/gpu1 /dev/gpu2", "gpu held by video")
			mustCall(m, api.AssignmentRemove, api.UnassignIn{Module: "video", Node: "n1"})
			m.releaseAndExpectDevices(node, "train", "/dev/gpu0 /dev/gpu1 /dev/gpu2", "")

			m.reportGPUs(node, 1, 2)
			m.releaseAndExpectDevices(node, "train", "/dev/gpu0 /dev/gpu1 /dev/gpu2", "only 2 gpu")
			m.reportGPUs(node, 1, 2, 3)
			m.releaseAndExpectDevices(node, "train", "/dev/gpu1 /dev/gpu2 /dev/gpu3", "")

			m.RecordBuilds(gpuManifest("train", 0))
			m.releaseAndExpectDevices(node, "train", "", "")
		})
	}
}

func TestRebuildCannotExceedDeviceQuota(t *testing.T) {
	t.Parallel()
	m := newMesh(t)
	m.reportGPUs(m.AddNode("n1", schema.CapabilityContainers), 0, 1)
	mustCall(m, api.QuotaSet, api.Quota{Limits: map[string]int64{"gpu": 1}})
	m.RecordBuilds(gpuManifest("train", 1))
	mustCall(m, api.PlacementPut, api.PlaceIn{Module: "train"})
	m.pushAndExpectDevices("train", "/dev/gpu0", "")
	m.RecordBuilds(gpuManifest("train", 2))
	m.pushAndExpectDevices("train", "/dev/gpu0", "quota")
	mustCall(m, api.QuotaSet, api.Quota{})
	m.pushAndExpectDevices("train", "/dev/gpu0 /dev/gpu1", "")
}

// Older controllers accepted device claims without allocating devices. Their assignments must survive an
// upgrade.
func TestAssignmentsWithoutBookingsSurviveUpgrade(t *testing.T) {
	t.Parallel()
	m := newMesh(t)
	m.reportGPUs(m.AddNode("n1", schema.CapabilityContainers), 0, 1)
	m.RecordBuilds(gpuManifest("train", 1), gpuManifest("video", 1))
	m.Assign("train", "n1")
	m.Assign("video", "n1")
	m.PlanAndPush("n1")
	m.Transact(func(tx pgx.Tx) error {
		_, err := tx.Exec(t.Context(), `
WITH unbooked AS (DELETE FROM mesh.bookings) UPDATE mesh.atoms SET gone_at = now() WHERE name = '/dev/gpu1'`)
		return err
	})
	m.Stop()
	m.Start()
	m.pushAndExpectDevices("train", "/dev/gpu0", "for module video")
	m.pushAndExpectDevices("video", "", "gpu held by train")
}

package capacity_test

import (
	"strings"
	"sync"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/placement"
	"github.com/mesh-control/mesh/schema"
)

func withGPUClaim(count int) func(*schema.Manifest) {
	return func(d *schema.Manifest) { d.Claims = []schema.Claim{{Device: "gpu", Count: count}} }
}

// deviceHolders returns a comma-separated list of who has booked each device, across all nodes.
func (m *mesh) deviceHolders() string {
	m.t.Helper()
	var holders []string
	for _, node := range mustCall(m, api.CapacityShow, api.CapacityIn{}).Nodes {
		for _, device := range node.Devices {
			holders = append(holders, device.By)
		}
	}
	return strings.Join(holders, ",")
}

func TestPlaceBooksClaimedDevices(t *testing.T) {
	t.Parallel()
	m := newMesh(t, nil)
	m.addNode("n1", 1, nil)
	m.addNode("n2", 3, nil)
	m.recordBuild("train", withGPUClaim(2))
	mustCall(m, api.PlacementPut, api.PlaceIn{Module: "train"})
	expectEqual(t, "holders", m.deviceHolders(), ",train,train,")
	for requested, want := range map[int]string{1: ",train,train,", 3: ",train,train,train"} {
		wanted := api.Wanted{Devices: []placement.DeviceRequest{{Class: "gpu", Count: requested}}}
		mustCall(m, api.PlacementPut, api.PlaceIn{Module: "train", Wanted: &wanted})
		expectEqual(t, "holders with --device", m.deviceHolders(), want)
	}
}

func TestAssignmentHoldsDevicesUntilRemoved(t *testing.T) {
	t.Parallel()
	m := newMesh(t, nil)
	m.addNode("n1", 2, nil)
	m.recordBuild("train", withGPUClaim(2))
	m.recordBuild("video", withGPUClaim(0)) // the count defaults to 1
	mustCall(m, api.AssignmentAdd, api.AssignIn{Module: "video", Node: "n1"})
	mustCall(m, api.AssignmentAdd, api.AssignIn{Module: "video", Node: "n1"})
	expectAPIError(m, api.AssignmentAdd, api.AssignIn{Module: "train", Node: "n1"}, api.CodeConflict,
		"cannot book 2 gpu for module train on node n1: gpu held by video")
	mustCall(m, api.PlacementPut, api.PlaceIn{Module: "train"})
	expectEqual(t, "holders", m.deviceHolders(), "video,")
	mustCall(m, api.NodeDrain, api.NodeDrainIn{Node: "n1", Modules: []string{"video"}})
	expectEqual(t, "holders after drain", m.deviceHolders(), ",")
	mustCall(m, api.NodeUncordon, api.NodeRef{Node: "n1"})
	expectEqual(t, "holders after uncordon", m.deviceHolders(), "video,")
	mustCall(m, api.AssignmentRemove, api.UnassignIn{Module: "video", Node: "n1"})
	m.Settle()
	expectEqual(t, "holders after unassign", m.deviceHolders(), "train,train")
}

func TestAssignPrefersListedDeviceAndChecksTopology(t *testing.T) {
	t.Parallel()
	m := newMesh(t, nil)
	m.addNode("n1", 3, nil)
	m.recordBuild("video", func(d *schema.Manifest) {
		d.Claims, d.Resources[0].Devices = []schema.Claim{{Device: "gpu"}}, []string{"/dev/dri/renderD129"}
	})
	m.recordBuild("train", func(d *schema.Manifest) { d.Claims = []schema.Claim{{Device: "gpu", Count: 2, Topology: "nvlink-all"}} })
	mustCall(m, api.AssignmentAdd, api.AssignIn{Module: "video", Node: "n1"})
	expectEqual(t, "holders", m.deviceHolders(), ",video,")
	expectAPIError(m, api.AssignmentAdd, api.AssignIn{Module: "train", Node: "n1"}, api.CodeConflict, "linked by nvlink")
	m.exec(`DELETE FROM mesh.nodes`)
	expectEqual(t, "bookings of a removed node", m.queryInt(`SELECT count(*) FROM mesh.bookings`), 0)
}

func TestDependenciesBookDevices(t *testing.T) {
	t.Parallel()
	m := newMesh(t, nil)
	m.addNode("n1", 0, nil)
	m.addNode("n2", 1, nil)
	m.addNode("n3", 1, nil)
	m.recordBuild("model", func(d *schema.Manifest) {
		d.Claims, d.Provides = []schema.Claim{{Device: "gpu"}}, []schema.Provision{{Name: "inference", Scope: "node"}}
	})
	m.recordBuild("chat", func(d *schema.Manifest) { d.Requires = []schema.Requirement{{Name: "inference"}} })
	apply := func(node string) error {
		return m.Context().Transact(t.Context(), func(tx pgx.Tx) error {
			put := []api.Assignment{{Module: "chat", Node: node, Origin: inventory.OriginHand}}
			_, err := inventory.ChangeAssignments(t.Context(), m.Context(), tx, put, nil)
			return err
		})
	}
	const refusal = "cannot book 1 gpu for module model on node n1: no gpu"
	expectAPIError(m, api.AssignmentAdd, api.AssignIn{Module: "chat", Node: "n1"}, api.CodeConflict, refusal)
	if err := apply("n1"); err == nil || !strings.Contains(err.Error(), refusal) {
		t.Errorf("apply on n1: error = %v, want %q", err, refusal)
	}
	expectEqual(t, "apply on n2", apply("n2"), nil)
	mustCall(m, api.PlacementPut, api.PlaceIn{Module: "chat", Replicas: new(2)})
	expectEqual(t, "nodes", m.assignedNodes("chat"), []string{"n2", "n3"})
	expectEqual(t, "holders", m.deviceHolders(), "model,model")
}

func TestConcurrentAssignmentsNeverShareDevice(t *testing.T) {
	t.Parallel()
	m := newMesh(t, nil)
	m.addNode("n1", 2, nil)
	modules := []string{"a", "b", "c", "d"}
	for _, module := range modules {
		m.recordBuild(module, withGPUClaim(1))
	}
	var calls sync.WaitGroup
	for _, module := range modules {
		calls.Go(func() {
			_, err := api.AssignmentAdd.Do(t.Context(), m, api.AssignIn{Module: module, Node: "n1"})
			if err != nil && !strings.Contains(err.Error(), "gpu held by") {
				t.Errorf("assign %s: %v", module, err)
			}
		})
	}
	calls.Wait()
	expectEqual(t, "assignments", m.queryInt(`SELECT count(*) FROM mesh.assignments`), 2)
	expectEqual(t, "booked devices", m.queryInt(`SELECT count(DISTINCT atom) FROM mesh.bookings`), 2)
}

// addNVIDIANode adds node n1 with two NVIDIA cards at the given PCI addresses. Each card has two device
// files, numbered inconsistently on purpose: the first card is renderD128 and nvidia1, the second renderD129
// and nvidia0.
func (m *mesh) addNVIDIANode(first, second string) {
	m.t.Helper()
	m.addNode("n1", 0, func(*schema.Report) {
		m.setInventory("n1", schema.InventoryDevices, []schema.Device{
			{Class: "gpu", Path: "/dev/dri/renderD128", Attributes: map[string]string{"vendor": "0x10de", "pci": first}},
			{Class: "gpu", Path: "/dev/dri/renderD129", Attributes: map[string]string{"vendor": "0x10de", "pci": second}},
			{Class: "nvidia", Path: "/dev/nvidia0", Attributes: map[string]string{"pci": second}},
			{Class: "nvidia", Path: "/dev/nvidia1", Attributes: map[string]string{"pci": first}},
		})
	})
}

// bookClaimedDevices reserves devices for a module on node n1, as the controller does when it computes a
// declaration. It fails the test if it waits five seconds for a database lock.
func (m *mesh) bookClaimedDevices(module string, claims ...schema.Claim) {
	m.t.Helper()
	m.inTx(func(tx pgx.Tx) error {
		if _, err := tx.Exec(m.t.Context(), `SET LOCAL lock_timeout = '5s'`); err != nil {
			return err
		}
		unmet, err := m.Context().Devices.Book(m.t.Context(), tx, "n1", map[string]schema.Manifest{module: {Claims: claims}})
		expectEqual(m.t, "unmet claims", api.Messages(unmet), "")
		return err
	})
}

func TestNVIDIACardHasOneHolderAcrossClasses(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ first, second, want string }{
		"with PCI addresses": {"0000:01:00.0", "0000:02:00.0", "video,train,train,video"},
		"older host":         {want: "video,,video,video"},
	} {
		t.Run(name, func(t *testing.T) {
			m := newMesh(t, nil)
			m.addNVIDIANode(c.first, c.second)
			m.recordBuild("video", withGPUClaim(1))
			for _, module := range []string{"train", "infer"} {
				m.recordBuild(module, func(d *schema.Manifest) { d.Claims = []schema.Claim{{Device: "nvidia"}} })
			}
			mustCall(m, api.AssignmentAdd, api.AssignIn{Module: "video", Node: "n1"})
			mustCall(m, api.PlacementPut, api.PlaceIn{Module: "train"})
			expectEqual(t, "holders", m.deviceHolders(), c.want)
			expectAPIError(m, api.AssignmentAdd, api.AssignIn{Module: "infer", Node: "n1"}, api.CodeConflict, "nvidia held by")
			m.bookClaimedDevices("video", schema.Claim{Device: "gpu"}, schema.Claim{Device: "nvidia"})
		})
	}
}

func TestUnchangedClaimsNeedNoNodeLock(t *testing.T) {
	t.Parallel()
	m := newMesh(t, nil)
	m.addNode("n1", 1, nil)
	m.recordBuild("video", withGPUClaim(1))
	mustCall(m, api.AssignmentAdd, api.AssignIn{Module: "video", Node: "n1"})
	m.inTx(func(tx pgx.Tx) error {
		err := m.Context().Capacity.Admit(t.Context(), tx, "video", "n1", nil) // locks the node
		m.bookClaimedDevices("video", schema.Claim{Device: "gpu"})
		return err
	})
}

func TestAssigningPlacedModuleKeepsItsDevices(t *testing.T) {
	t.Parallel()
	m := newMesh(t, nil)
	m.addNode("n1", 1, nil)
	for _, module := range []string{"running", "waiting"} {
		m.recordBuild(module, withGPUClaim(1))
		mustCall(m, api.PlacementPut, api.PlaceIn{Module: module})
	}
	m.inTx(func(tx pgx.Tx) error {
		put := []api.Assignment{{Module: "running", Node: "n1", Origin: inventory.OriginHand}}
		_, err := inventory.ChangeAssignments(t.Context(), m.Context(), tx, put, nil)
		return err
	})
	m.Settle()
	expectEqual(t, "ended reservations", m.queryInt(`SELECT count(*) FROM mesh.reservations WHERE ended_at IS NOT NULL`), 1)
	expectEqual(t, "holders", m.deviceHolders(), "running")
}

package capacity_test

import (
	"fmt"
	"testing"

	"github.com/mesh-control/mesh/internal/protocol/gpufault"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

func TestFatalXidWithdrawsTheCardUntilItIsCleared(t *testing.T) {
	t.Parallel()
	m := newMesh(t, nil)
	m.addNode("n1", 0, nil)
	card := map[string]string{"pci": cardAddress}
	devices := []schema.Device{
		{Class: "nvidia", Path: "/dev/nvidia0", Attributes: card}, {Class: "gpu", Path: "/dev/dri/renderD128", Attributes: card},
		{Class: "nvidia", Path: "/dev/nvidia1", Attributes: map[string]string{"pci": "0000:5e:00.0"}},
	}
	step := func(name, boot string, sequence, xid, wantDevices, wantEvents int) {
		t.Helper()
		faults := map[string]gpufault.Fault{}
		if address, fault := gpufault.Parse(boot, fmt.Sprintf("4,%d,1,-;NVRM: Xid (0000:3b:00): %d, Channel 00000001", sequence, xid)); address != "" {
			faults[address] = fault
		}
		m.setInventory("n1", schema.InventoryDevices, devices)
		m.setInventory("n1", gpufault.InventoryKey, faults)
		m.sendReports()
		expectEqual(t, "devices after "+name, len(mustCall(m, api.CapacityShow, api.CapacityIn{}).Nodes[0].Devices), wantDevices)
		expectEqual(t, "events after "+name, m.queryInt(`SELECT count(*) FROM mesh.outbox WHERE type = 'gpu.withdrawn'`), wantEvents)
	}
	ref := api.MIGCardRef{Node: "n1", GPU: cardAddress}
	step("an application's error", "a", 1, 13, 3, 0)
	expectAPIError(m, api.GPUClearFault, ref, api.CodeNotFound, "no withdrawn card")
	step("a fatal error", "a", 2, 48, 1, 1)
	waiting := m.reserve(gpuRequest(1))
	expectEqual(t, "a request for the card", waiting.State, api.ReservationPending)
	devices[0].Attributes = nil
	step("the card fell off the bus", "a", 3, 79, 1, 1)
	devices[0].Attributes = card
	mustCall(m, api.GPUClearFault, ref)
	step("the fault was cleared", "a", 3, 79, 3, 1)
	expectEqual(t, "the request afterwards", m.getReservation(waiting.ID).State, api.ReservationBooked)
	step("the host read its log again", "a", 2, 48, 3, 1)
	step("an error in the next boot", "b", 1, 95, 1, 2)
	step("another boot", "c", 1, 13, 1, 2)
}

package baremetal

import (
	"context"
	"encoding/json"
	"maps"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/protocol/netboot"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/schema"
)

const secondMAC = "62:54:00:00:00:01" // of r1

// bondedNode returns the report of a node whose MAC addresses match no machine.
func bondedNode(uuid string) map[string]any {
	return map[string]any{netboot.InventoryMACs: []string{"02:00:00:00:00:09"}, schema.InventoryMachine: schema.Machine{ID: uuid}}
}

func TestNodeIsRecognisedByItsUUIDUnlessThatIsAPlaceholder(t *testing.T) {
	m := newMesh(t)
	m.addInspected("r1", "")
	m.joinWith("bonded", bondedNode(strings.ToUpper(uuidOf(macs["r1"]))))
	refused(m, api.MachineInstall, installation("r1", "A"), "is in use as node bonded")
	const placeholder = "03000200-0400-0500-0006-000700080009"
	m.report("bonded", bondedNode(placeholder))
	m.exec(`UPDATE mesh.machines SET hardware = jsonb_set(hardware, '{uuid}', to_jsonb($1::text))`, placeholder)
	do(m, api.MachineInstall, installation("r1", "A"))
}

func TestPowerIsCutOnlyWithConfirmationWhileANodeCannotBeCompared(t *testing.T) {
	m := newMesh(t)
	do(m, api.MachineAdd, addition("r1", ""))
	m.joinWith("old", map[string]any{schema.InventoryMachine: schema.Machine{ID: uuidOf(macs["r2"])}})
	m.joinWith("silent", nil)
	wantConfirmation := func(nodes string) {
		t.Helper()
		refused(m, api.MachineInspect, inspectR1, "report no MAC addresses: "+nodes)
		for _, action := range []string{api.PowerOff, api.PowerCycle} {
			refused(m, api.MachineSetPower, api.MachinePowerIn{Name: "r1", Action: action}, "report no MAC addresses: "+nodes)
		}
	}
	wantConfirmation("old, silent")
	if m.tick(); len(m.ordersOf(command.MachinePower)) > 0 {
		t.Errorf("orders = %+v, want none for the BMC", m.received)
	}
	do(m, api.MachineSetPower, api.MachinePowerIn{Name: "r1", Action: api.PowerOn})
	do(m, api.MachineSetPower, api.MachinePowerIn{Name: "r1", Action: api.PowerOff, Confirm: true})
	do(m, api.MachineInspect, api.MachineInspectIn{Name: "r1", Confirm: true})
	m.runTo("r1", api.MachineStepDone)
	wantConfirmation("silent") // the UUIDs differ
	m.forget("silent")
	do(m, api.MachineInspect, inspectR1)
}

func TestNodeWithoutBMCIsNeverAllowedToBoot(t *testing.T) {
	m := newMesh(t)
	do(m, api.MachineAdd, api.MachineAddIn{Name: "r1", Site: "n1", MAC: macs["r1"]})
	m.inspect("r1")
	do(m, api.MachineInstall, installation("r1", "A"))
	m.runTo("r1", api.MachineStepImage)
	m.join("late", macs["r1"])
	for range 4 {
		if m.tick(); len(m.table.Machines) > 0 {
			t.Fatalf("table = %+v, want it empty", m.table)
		}
	}
	m.wantFailure("r1", api.MachineInspected, "is in use as node late")
}

func TestPowerRequestListsTheOtherNodes(t *testing.T) {
	m := newMesh(t)
	m.joinWith("n2", bondedNode(uuidOf(macs["r2"])))
	m.addInspected("r1", "")
	m.joinWith("r1", bondedNode(uuidOf(macs["r1"])))
	do(m, api.MachineSetPower, api.MachinePowerIn{Name: "r1", Action: api.PowerOff, Confirm: true})
	m.tick()
	for i := range 2 {
		var in netboot.PowerIn
		m.check(json.Unmarshal(m.ordersOf(command.MachinePower)[i].Payload, &in))
		if want := map[string]string{uuidOf(macs["r2"]): "n2"}; !maps.Equal(in.Nodes, want) {
			t.Errorf("nodes for the action %s = %v, want %v", in.Action, in.Nodes, want)
		}
	}
}

func TestOneServerIsOnlyOneMachine(t *testing.T) {
	m := newMesh(t)
	twin := api.MachineAddIn{Name: "twin", Site: "n1", MAC: secondMAC, Tenant: "blue"}
	do(m, api.MachineAdd, addition("r1", ""))
	do(m, api.MachineAdd, twin)
	do(m, api.MachineInspect, inspectR1)
	m.wantFailure("r1", api.MachineAdded, "r1 and twin are the same server")
	do(m, api.MachineRetire, erasure("twin"))
	do(m, api.MachineRemove, api.MachineRef{Name: "twin"})
	m.inspect("r1")
	refused(m, api.MachineAdd, twin, "twin and r1 are the same server")
	m.status.Discovered = []netboot.Discovery{{MAC: secondMAC, Firmware: "bios", Seen: m.Now()}}
	m.reportSite()
	if all := do(m, api.MachineList, api.None{}).Machines; len(all) != 1 {
		t.Errorf("machines = %+v, want only r1", all)
	}
}

func TestRestoreAssumesThatEveryMachineHasItsTenantsData(t *testing.T) {
	m := newMesh(t)
	m.addInspected("r1", "red")
	m.transact(func(ctx context.Context, tx pgx.Tx) error {
		return m.Hosts[0].RecordRestore(ctx, tx, extension.Restore{Epoch: 2})
	})
	refused(m, api.MachineAdd, addition("r1", "blue"), "data of tenant red")
	m.inspect("r1")
	do(m, api.MachineRetire, erasure("r1", "A", "B"))
	m.runTo("r1", api.MachineStepDone)
	do(m, api.MachineAdd, addition("r1", "blue"))
}

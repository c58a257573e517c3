package baremetal

import (
	"slices"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/protocol/netboot"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
)

func TestInstallEndsWithCloudInitsResult(t *testing.T) {
	m := newMesh(t)
	wantCordoned := func(want ...string) {
		t.Helper()
		if cordoned, err := inventory.Cordoned(t.Context(), m.Store); err != nil || !slices.Equal(cordoned, want) {
			t.Errorf("cordoned nodes = %q, %v; want %q", cordoned, err, want)
		}
	}
	install := func(result *netboot.CloudInit) {
		m.forget("r1")
		m.addInspected("r1", "")
		do(m, api.MachineInstall, installation("r1", "A"))
		m.runTo("r1", api.MachineStepJoin)
		do(m, api.NodeAdd, api.NodeAddIn{Name: "r1", Address: "192.0.2.9", Identity: make([]byte, 32), SealingKey: m.ramdiskPublic})
		wantCordoned("r1")
		if result == nil {
			m.report("r1", nil)
			return
		}
		m.report("r1", map[string]any{netboot.InventoryCloudInit: netboot.CloudInit{}})
		m.tick()
		if op := m.show("r1").Operation; op.Ended() {
			t.Fatalf("operation while cloud-init runs = %+v, want it in progress", op)
		}
		m.report("r1", map[string]any{netboot.InventoryCloudInit: result})
	}

	install(&netboot.CloudInit{Finished: true, Errors: []string{"1 failures\n(runcmd)"}, Output: "no such disk"})
	m.wantFailure("r1", api.MachineFailed, "cloud-init failed: 1 failures (runcmd)")
	wantCordoned("r1")
	for actions, want := range map[string]string{"mesh:*:*": "no such disk", "mesh:*:read": ""} {
		out, err := m.Hosts[0].Invoke(t.Context(), extension.Caller{Name: "ann", Actions: []string{actions}}, "machines/show", []byte(`{"name": "r1"}`))
		m.check(err)
		if got := out.(api.BareMachine).Operation.Output; got != want {
			t.Errorf("output for %s = %q, want %q", actions, got, want)
		}
	}
	if parts := splitUserData(t, m.seed["user-data"]); strings.Contains(parts[2], "runcmd") {
		t.Errorf("invitation = %s, want no runcmd, which a failure would skip", parts[2])
	}

	for _, result := range []*netboot.CloudInit{{Finished: true}, nil} {
		install(result)
		if got := m.runTo("r1", api.MachineStepDone); got.State != api.MachineJoined || (got.Operation.Warning != "") != (result == nil) {
			t.Errorf("with the result %v, r1 is %s with %+v; want joined, and a warning only without a result", result, got.State, got.Operation)
		}
		wantCordoned()
	}
}

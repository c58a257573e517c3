package sandboxes

import (
	"fmt"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/protocol/vm"
	"github.com/mesh-control/mesh/reconcile/api"
)

func (m *mesh) pool() api.SandboxPool {
	m.t.Helper()
	pools, err := Pools(m.t.Context(), m.Store, []api.ModuleStatus{{Module: "ci", Digest: "1"}})
	if m.check(err); len(pools["ci"]) != 1 {
		m.t.Fatalf("pools = %+v, want one of ci", pools)
	}
	return pools["ci"][0]
}

func (m *mesh) wantConsoles(module, sandbox, want string) {
	m.t.Helper()
	if got := fmt.Sprint(FindConsoles(m.t.Context(), m.Store, api.ResourceLogsIn{Module: module, Sandbox: sandbox})); !strings.Contains(got, want) {
		m.t.Errorf("consoles of %s %s = %s, want %s", module, sandbox, got, want)
	}
}

func TestSandboxesCanBeInspected(t *testing.T) {
	m := newMesh(t)
	m.deploy(1)
	m.wantConsoles("ci", "", "n2:[ci/runner.run-")
	m.report(vm.SandboxStatus{Ended: true, Message: "cloud-init failed"})
	if pool := m.pool(); pool.Failure != "cloud-init failed" || pool.Warm != 0 {
		t.Errorf("pool = %+v, want the failure", pool)
	}
	m.wantConsoles("ci", m.pool().Failed, "map[n2:[ci/runner]] true")

	m.deploy(2)
	if got, want := m.pool(), (api.SandboxPool{Template: "runner", Wanted: 2, Starting: 2}); got != want {
		t.Errorf("pool after a new release = %+v, want %+v", got, want)
	}
	m.report(vm.SandboxStatus{})
	id := m.create(0).ID
	if pool := m.pool(); pool.Warm != 1 || pool.InUse != 1 {
		t.Errorf("pool after a claim = %+v, want 1 warm and 1 in use", pool)
	}
	m.wantConsoles("ci", id, "map[n2:[ci/runner.run-"+id+"]] false")
	m.wantConsoles("other", id, "there is no sandbox") // the permission is checked on the module
	_, err := api.SandboxExec.Do(t.Context(), m, api.SandboxExecIn{ID: id, Command: []string{"make"}, Dir: "/work"})
	m.check(err)
	m.want(`SELECT payload->'command' FROM mesh.commands WHERE kind = 'resource.exec'`, `["/mesh-vm", "exec", "/work", "make"]`)

	m.exec(`UPDATE mesh.sandboxes SET expires_at = mesh.mesh_now() WHERE id = $1`, id)
	if out, err := api.SandboxList.Do(t.Context(), m, api.SandboxListIn{ID: id}); len(out.Sandboxes) != 1 || out.Sandboxes[0].Message != "expired" {
		t.Errorf("sandboxes at the deadline = %+v, %v; want one that has expired", out, err)
	}
}

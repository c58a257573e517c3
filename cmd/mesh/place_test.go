package main

import (
	"encoding/json"
	"testing"

	"github.com/mesh-control/mesh/reconcile/reconciletest"
	"github.com/mesh-control/mesh/schema"
)

// joinWithCapacity joins a node that reports 4 cores, 8 GB of memory and a GPU.
func joinWithCapacity(m *mesh, name string) *reconciletest.Machine {
	m.T.Helper()
	n := m.Join(name)
	startFakeHost(n, applySucceeds)
	n.Report(func(r *schema.Report) {
		r.Inventory = map[string]json.RawMessage{
			schema.InventoryCapacity: json.RawMessage(`{"cpu": 4000, "memory": 8000000000}`),
			schema.InventoryDevices:  json.RawMessage(`[{"class": "gpu", "path": "/dev/dri/renderD128"}]`),
		}
	})
	reconciletest.Until(m.T, name+" has reported", func() bool { return m.run("capacity").hasLine("1 of 1 gpu", name) })
	return n
}

func TestPlaceSchedulesReplicas(t *testing.T) {
	m := newMesh(t)
	m.Hold(builtResult("web", "1", func(m *schema.Manifest) { m.Claims = []schema.Claim{{Port: 80}} }))
	joinWithCapacity(m, "n1")
	joinWithCapacity(m, "n2")
	m.run("place", "web", "--replicas", "2").wantExit(exitDone).wantStdout("web is placed on n1, n2; mesh deploy web --keep-build deploys it")
	m.run("push", "--behind", "-y").wantExit(exitDone).wantStdout(": succeeded")
	m.run("place", "web", "--replicas", "3").wantExit(exitDone).
		wantStdout("1 of 3 pending: no node fits (2 nodes): 2 × excluded: already has the module", "mesh place web --explain")
	m.run("place", "web", "--set", "a").wantExit(exitUsage)
	m.run("place", "web", "--replicas", "two").wantExit(exitUsage).wantStderr("--replicas two: expected a whole number")
	m.run("place", "web", "--exclude", "n11").wantExit(exitFailed).wantStderr("n11", "mesh node ls")
	m.run("reservation", "ls", "--node", "n11").wantExit(exitFailed).wantStderr("n11")
	m.run("place", "webb").wantExit(exitFailed).wantStderr("module webb not found")
	m.run("place", "web", "--replicas", "1").wantExit(exitDone)
	m.run("place", "web", "--cpu", "6").wantExit(exitFailed).
		wantStderr("web would no longer fit on its node or any other", "not enough cpu", "nothing was changed")
	m.run("place", "web", "--cpu", "6", "--explain").wantExit(exitDone).
		wantStdout("web fits on none of 2 nodes", "n1    no    capacity: not enough cpu (cpu: ", "n2    no    capacity: not enough cpu (cpu: ", "6 wanted")
	m.run("place", "web", "--explain").wantExit(exitDone).
		wantStdout("web fits on 1 of 2 nodes:", "BINPACK", "TOTAL is binpack × 1 + image-cached × 0.5 + spread × 0.")

	from, to := "n1", "n2"
	if len(m.Node("n1").Modules) == 0 || !m.run("reservation", "ls", "--node", "n1").hasLine("web") {
		from, to = to, from
	}
	m.run("unassign", "web", "--node", from, "-y").wantExit(exitFailed).wantStderr("would be placed again", "mesh place web --replicas N")
	m.run("push", "--behind", "-y").wantExit(exitDone)
	m.run("node", "drain", from, "-y").wantExit(exitDone).wantStdout("web     moves to "+to, "applied")
	if modules := m.Node(to).Modules; len(modules) != 1 || modules[0].Module != "web" {
		t.Errorf("modules on %s after the drain = %+v, want web", to, modules)
	}
	m.run("place", "web", "--replicas", "0").wantExit(exitDone).wantStdout("web has no replicas left")

	m.run("assign", "web", "--node", to).wantExit(exitDone)
	m.run("place", "web", "--replicas", "0").wantExit(exitDone).wantStdout("web stays on "+to+" as a manual assignment", "mesh unassign web --node "+to)
	m.run("unassign", "web", "--node", to, "-y").wantExit(exitDone)
	m.run("place", "web", "--from", "2h").wantExit(exitDone).wantStdout("web is placed on " + to + "; a push deploys it after ")
	m.run("reservation", "ls", "--state", "waiting").wantExit(exitUsage).wantStderr("use one of queued, pending, booked, bound, ended")
	m.run("reservation", "ls", "--pool", "nowhere").wantExit(exitFailed).wantStderr("pool nowhere not found")
}

func TestReservationsRespectPoolsAndQuotas(t *testing.T) {
	m := newMesh(t)
	joinWithCapacity(m, "n1")
	m.run("pool", "put", "edge", "--class", "gpu", "--tenant", "acme", "--policy", "burst={").wantExit(exitUsage).wantStderr("is not JSON")
	m.run("pool", "put", "edge", "--class", "gpu", "--tenant", "acme").wantExit(exitDone).wantStdout("edge  open   acme    with gpu  1")
	m.run("reservation", "create", "--device", "gpu=1", "--pool", "edge").wantExit(exitFailed).wantStderr("belongs to the tenant acme")
	m.run("quota", "set", "acme", "gpu=0", "memory=2G").wantExit(exitDone).wantStdout("memory    0         2147483648")
	m.run("reservation", "create", "--device", "gpu=1", "--pool", "edge", "--tenant", "acme").wantExit(exitFailed).wantStderr("the quota of acme is 0 gpu")
	m.run("quota", "set", "acme", "gpu=1").wantExit(exitDone).wantStdout("acme    gpu       0         1")
	m.run("reservation", "create").wantExit(exitUsage).wantStderr("reservation is empty")
	m.run("reservation", "create", "--device", "gpu").wantExit(exitUsage).wantStderr("expected CLASS=COUNT")
	m.run("reservation", "create", "--memory", "much").wantExit(exitUsage).wantStderr("expected a size, such as 512M or 2G")
	m.run("reservation", "create", "--device", "gpu=1", "--pool", "edge", "--tenant", "acme", "--to", "2h").wantExit(exitDone).
		wantStdout("is booked", "on n1: /dev/dri/renderD128", "until ")
	m.run("capacity").wantExit(exitDone).wantStdout("4 of 4", "0 of 1 gpu", "/dev/dri/renderD128 by reservation ")
	m.run("capacity", "usage", "--tenant", "acme").wantExit(exitDone).wantStdout("nothing was reserved")
	m.run("capacity", "moves").wantExit(exitDone).wantStdout("no moves to suggest")
	m.run("pool", "archive", "edge").wantExit(exitDone).wantStdout("archived")
	m.run("reservation", "create", "--device", "gpu=1", "--pool", "edge", "--tenant", "acme").wantExit(exitFailed).wantStderr("is archived")
	m.run("quota", "ls").wantExit(exitDone).wantStdout("acme    gpu       1         1")
}

package lab

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
)

// reservedNodes returns the sorted names of the nodes reserved for a module. If any reservations are still
// pending, it also returns why the last one is waiting.
func (f fleet) reservedNodes(module string) (nodes []string, pendingReason string) {
	f.Helper()
	var listed api.ReservationListOut
	f.runMeshJSON(&listed, "reservation", "ls", "--module", module)
	for _, r := range listed.Reservations {
		for _, allocation := range r.Allocations {
			nodes = append(nodes, allocation.Node)
		}
		if len(r.Allocations) == 0 {
			pendingReason = r.Reason
		}
	}
	slices.Sort(nodes)
	return nodes, pendingReason
}

// unassignEverywhere removes assignments that other tests left behind.
func (f fleet) unassignEverywhere(modules ...string) {
	f.Helper()
	for _, module := range modules {
		for _, node := range []string{"m1", "m2", "m3"} {
			if _, err := f.tryRun(f.m1, "mesh", "unassign", module, "--node", node, "-y"); err != nil && !strings.Contains(err.Error(), "not assigned") {
				f.Fatal(err)
			}
		}
	}
}

func TestReplicasMoveOffSilentAndDrainedNodes(t *testing.T) {
	f := sharedFleet(t)
	all := []string{"m1", "m2", "m3"}
	f.unassignEverywhere("page", "asker") // if "asker" stayed assigned, its database could not be drained
	for _, node := range all {
		f.runMesh("node", "label", node, "rack="+node)
	}
	f.runMesh("push", "--behind", "-y")
	push := func(description string, want ...string) {
		t.Helper()
		f.runMesh("push", "--behind", "-y")
		f.waitFor(description, func() bool {
			for _, node := range all {
				from := f.m1
				if node == "m1" {
					from = f.m2
				}
				if served := f.httpGet(f.machine(node), from, 8095) == "placed"; served != slices.Contains(want, node) {
					return false
				}
			}
			return true
		})
	}
	f.runMesh("place", "page", "--replicas", "3", "--spread", "rack", "--set", "text=placed")
	push("every node serves the page", all...)
	f.runMesh("place", "twin")
	if _, pendingReason := f.reservedNodes("twin"); pendingReason != "no node fits (3 nodes): 3 × claims: port 8095 held by page" {
		t.Errorf("reason = %q, want a port conflict with page on all nodes", pendingReason)
	}
	f.runMesh("place", "twin", "--replicas", "0")

	f.runMesh("place", "page", "--replicas", "1", "--exclude", "m1")
	nodes, _ := f.reservedNodes("page")
	push("one node serves the page", nodes...)
	lost, other := f.machine(nodes[0]), "m2"
	if nodes[0] == other {
		other = "m3"
	}
	f.must(lost.Cut(t.Context()))
	f.reconnectOnCleanup(lost)
	f.execSQL(`UPDATE mesh.node_health SET heard = heard - interval '1 hour' WHERE node = '` + lost.Name + `'`)
	f.waitFor("the disconnected node is silent", func() bool { return strings.Contains(f.runMesh("capacity"), lost.Name+" (silent)") })
	f.execSQL(`UPDATE mesh.node_health SET silent_since = silent_since - interval '1 hour' WHERE node = '` + lost.Name + `'`)
	f.runMesh("node", "label", "m1", "rack=m1") // changing a label makes the scheduler run again
	f.waitFor("the replica is rescheduled", func() bool { nodes, _ := f.reservedNodes("page"); return slices.Equal(nodes, []string{other}) })
	f.runMesh("push", other, "-y")
	f.waitFor("the new node serves the page", func() bool { return f.httpGet(f.machine(other), f.m1, 8095) == "placed" })
	f.must(lost.Heal(t.Context()))
	f.waitAllApplied()
	push("the reconnected node stops its replica", other)

	f.runMesh("node", "drain", other, "-y")
	push("the replica moves off the drained node", lost.Name)
	f.runMesh("node", "uncordon", other, "-y")
	push("the replica stays in place after uncordon", lost.Name)
	f.runMesh("place", "page", "--replicas", "0")
	push("no node serves the page")
}

// m2 and m3 each have one device, configured in devices.json.
func TestGangReservationBooksDevicesTogether(t *testing.T) {
	f := sharedFleet(t)
	f.unassignEverywhere("slow")
	for _, m := range []string{"m2", "m3"} {
		f.mustRun(f.machine(m), "sh", "-c", `mkdir -p /etc/mesh && echo '[{"class": "noise", "path": "/dev/urandom"}]' > /etc/mesh/devices.json`)
	}
	f.waitFor("both nodes report their device", func() bool { return strings.Count(f.runMesh("capacity"), "1 of 1 noise") == 2 })
	var gang api.Reservation
	f.runMeshJSON(&gang, "reservation", "create", "--device", "noise=1", "--gang", "2")
	if got := fmt.Sprintf("%d %s", len(gang.Allocations), gang.State); got != "2 booked" {
		t.Errorf("gang = %q, want 2 booked; reason: %s", got, gang.Reason)
	}
	out := f.runMesh("reservation", "create", "slow", "--device", "noise=1")
	if want := "no node fits (3 nodes): 2 × capacity: noise held by reservation " + gang.ID + ", 1 × capacity: no noise"; !strings.Contains(out, want) {
		t.Errorf("output does not contain %q:\n%s", want, out)
	}
	f.runMesh("reservation", "release", gang.ID)
	f.waitFor("the pending reservation is booked", func() bool { nodes, _ := f.reservedNodes("slow"); return len(nodes) == 1 })
	nodes, _ := f.reservedNodes("slow")
	f.runMesh("push", nodes[0], "-y")
	f.waitFor("the container has the device", func() bool {
		for _, id := range f.containerIDs(f.machine(nodes[0]), "slow") {
			return strings.Contains(f.mustRun(f.machine(nodes[0]), "docker", "inspect", "-f", "{{json .HostConfig.Devices}}", id), "/dev/urandom")
		}
		return false
	})
	var listed api.ReservationListOut
	f.runMeshJSON(&listed, "reservation", "ls", "--module", "slow")
	f.runMesh("reservation", "release", listed.Reservations[0].ID)
	f.runMesh("push", nodes[0], "-y")
}

//go:build ha

package lab

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/lab"
	"github.com/mesh-control/mesh/reconcile/api"
)

// A mesh on one machine moves to the cluster, grows to three control planes, loses its first machine, and is
// restored from a backup that another member wrote. Each step needs the one before it.
func TestHAMeshMovesToClusterAndLeavesFirstMachine(t *testing.T) {
	f := singleMachineFleetBesideCluster(t)
	for _, step := range []struct {
		name string
		run  func(fleet)
	}{
		{"move", fleet.testMove}, {"add", fleet.testAddMembers}, {"password", fleet.testChangeDatabasePassword},
		{"remove", fleet.testRemoveFirstMember}, {"restore", fleet.testRestoreCluster},
	} {
		if !t.Run(step.name, func(t *testing.T) { f.TB = t; step.run(f) }) {
			break
		}
	}
}

func singleMachineFleetBesideCluster(t *testing.T) fleet {
	t.Helper()
	if name := os.Getenv("MESH_TEST_LAB"); name != "" {
		l, err := lab.Open(name)
		if err != nil {
			t.Fatal(err)
		}
		return newFleet(t, l)
	}
	l, err := lab.Up(t.Context(), lab.Config{Name: fmt.Sprintf("move-%d", os.Getpid()), Machines: 3, Checkout: "../..", Owned: true, Out: t.Output()})
	if err != nil {
		t.Fatal(err)
	}
	f := newFleet(t, l)
	t.Cleanup(func() { f.must(l.Down(context.WithoutCancel(t.Context()))) })
	f.must(l.InstallMesh(t.Context()))
	f.must(l.StartCluster(t.Context()))
	return f
}

func (f fleet) testMove() {
	f.assertMeshFails("mesh-genesis move", "control-plane", "add", "m2", "-y")
	f.commitModules(nil)
	f.runMesh("build", "page")
	f.deployModule(f.m1, "page")
	f.deployModule(f.m2, "page")
	f.runMesh("push", "--behind", "-y")
	pages := func() (started []string) {
		for _, m := range []*lab.Machine{f.m1, f.m2} {
			started = append(started, f.mustRun(m, "sh", "-c", "docker inspect -f '{{.Id}} {{.State.StartedAt}}' $(docker ps -qf name=page)"))
		}
		return started
	}
	before := pages()
	flags := f.lab.ClusterFlags()[2:] // without --foundation
	f.Log(f.mustRun(f.m1, "mesh-genesis", append([]string{"move", "--dir", "/srv/mesh"}, flags...)...))
	if after := pages(); !slices.Equal(after, before) {
		f.Errorf("the application's containers = %q, want %q as before the move", after, before)
	}
	if status := f.mustRun(f.m1, "mesh-genesis", "status", "--dir", "/srv/mesh"); strings.Contains(status, "foundation/") {
		f.Errorf("the installer's servers still run:\n%s", status)
	}
	f.deployModule(f.m3, "page") // was built before the move
	f.runMesh("audit", "verify")
	f.mustRun(f.m1, "mesh-genesis", "verify", "--dir", "/srv/mesh")
}

func (f fleet) testAddMembers() {
	f.assertMeshFails("no other node", "control-plane", "rm", "m1", "-y")
	f.assertMeshFails("node m9 not found", "control-plane", "add", "m2", "m9", "-y")
	f.assertMembers("m1")
	f.Log(f.runMesh("control-plane", "add", "m2", "m3", "-y"))
	f.assertMembers("m1", "m2", "m3")
	f.waitFor("the new builders connect", func() bool { return f.builderConnected(f.m2) && f.builderConnected(f.m3) })
}

func (f fleet) testChangeDatabasePassword() {
	f.mustRun(f.m1, "sh", "-c", "echo changed >/tmp/password")
	set := []string{"control-plane", "set", "-y", "--database", f.clusterDatabase(), "--database-password-file", "/tmp/password", "--database-ca", "/etc/cluster/ca.pem"}
	f.assertMeshFails("password authentication failed", set...)
	f.execOnCluster("/etc/cluster/password", "ALTER ROLE mesh PASSWORD 'changed'")
	f.Log(f.runMesh(set...))
}

func (f fleet) clusterDatabase() string {
	flags := f.lab.ClusterFlags()
	return flags[slices.Index(flags, "--database")+1]
}

func (f fleet) execOnCluster(passwordFile, statement string) {
	f.Helper()
	f.mustRun(f.m1, "sh", "-c", `PGPASSWORD=$(cat "$0") psql -q "$1?target_session_attrs=read-write" -c "$2"`, passwordFile, f.clusterDatabase(), statement)
}

func (f fleet) testRemoveFirstMember() {
	f.Log(f.runMesh("control-plane", "rm", "m1", "-y"))
	f.assertMembers("m2", "m3")
	f.Log(f.mustRun(f.m1, "sh", "-c", "cp /srv/mesh/operator.json /tmp/ && mesh-genesis uninstall --dir /srv/mesh --yes"))
	mesh := func(args string) string {
		return f.mustRun(f.m1, "sh", "-c", "cd /tmp && mesh --context operator.json "+args)
	}
	mesh("node forget m1 -y")
	mesh("build slow")
	mesh("backup key >recovery.key")
	mesh("backup -o mesh.backup")
}

func (f fleet) testRestoreCluster() {
	for _, m := range []*lab.Machine{f.m2, f.m3} {
		f.mustRun(m, "mesh-host", "stop", "--services")
	}
	restore := []string{
		"restore", "--dir", "/srv/mesh", "--file", "/tmp/mesh.backup", "--key-file", "/tmp/recovery.key", "--source", "/usr/src/mesh", "--offline",
	}
	if _, err := f.tryRun(f.m1, "mesh-genesis", restore...); err == nil || !strings.Contains(err.Error(), "already contains a mesh") {
		f.Fatalf("restore into the mesh's own database: %v, want a refusal", err)
	}
	f.execOnCluster("/tmp/password", "DROP SCHEMA mesh, catalogue CASCADE")
	f.Log(f.mustRun(f.m1, "mesh-genesis", restore...))
	f.assertMembers("m1", "m2", "m3")
}

func (f fleet) assertMembers(want ...string) {
	f.Helper()
	var listed api.ControlPlane
	f.runMeshJSON(&listed, "control-plane", "ls")
	var got []string
	for _, member := range listed.Members {
		got = append(got, member.Node)
	}
	if !slices.Equal(got, want) {
		f.Fatalf("members = %q, want %q", got, want)
	}
}

//go:build compat

package compat

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
)

// The released CLI drives the whole test.
func TestMixedVersionsWorkTogether(t *testing.T) {
	in := installRelease(t)
	in.mesh("build", "notes")
	in.assignNotes()
	in.mesh("push", node)
	oldHost, oldController := in.versions()
	oldBuilder := in.containers("builder")
	next := current(t)
	run(t, string(next), next.program("mesh-genesis"), "upgrade", "--dir", in.dir)
	in.mesh("repo", "refresh")

	t.Log("new host and builder, released controller")
	in.mesh("build", "host", "builder")
	in.mesh("assign", "host", "--node", node)
	in.mesh("push", node)
	in.awaitVersions(func(host, controller string) bool { return host != oldHost && controller == oldController })
	if in.containers("builder") == oldBuilder {
		t.Fatal("the builder was not replaced")
	}
	in.deployVersion("two")

	t.Log("released host, new controller")
	in.mesh("unassign", "host", "--node", node)
	in.deploy("controller", "catalogue")
	in.awaitVersions(func(host, controller string) bool { return host == oldHost && controller != oldController })
	in.deployVersion("three")
	for _, command := range []string{"why notes " + node, "logs notes", "builds", "secret ls", "node show " + node, "export"} {
		if out := in.shell("mesh " + command); !strings.Contains(out, "notes") {
			t.Errorf("mesh %s does not mention notes:\n%s", command, out)
		}
	}

	t.Log("a module that the released host cannot run is held back alone")
	before := in.containers("notes")
	in.commit("current")
	in.mesh("build", "notes", "pinned")
	in.mesh("assign", "pinned", "--node", node)
	out := in.shell("mesh push --yes " + node + " 2>&1 || true")
	if want := "mesh assign host --node " + node; !strings.Contains(out, want) {
		t.Errorf("the push does not print %q:\n%s", want, out)
	}
	equal(t, "containers of the held-back module", in.containers("notes"), before)
	equal(t, "version of the other module", in.read("pinned", "/www/version"), "one")
}

// deployVersion takes a change from commit to running container.
func (in *installation) deployVersion(version string) {
	in.t.Helper()
	in.write("notes/version", version)
	in.publish()
	in.deploy("notes")
	equal(in.t, "running version", in.read("notes", "/version"), version)
}

func (in *installation) versions() (host, controller string) {
	var status api.Status
	must(in.t, json.Unmarshal([]byte(in.mesh("status", "-o", "json")), &status))
	return status.Nodes[0].Host, status.Version
}

func (in *installation) awaitVersions(want func(host, controller string) bool) {
	in.t.Helper()
	testenv.Eventually(in.t, testenv.Timeout, "the expected versions run",
		func() bool { return want(in.versions()) }, func() string { return in.mesh("node", "show", node) })
}

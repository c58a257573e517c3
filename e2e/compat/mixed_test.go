//go:build compat

package compat

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
)

// The test runs every command with the CLI of the first release.
func TestMixedVersionsWorkTogetherVersion1(t *testing.T) {
	in := installRelease(t, testenv.Version1, "released")
	in.runMesh("build", "notes")
	in.assignNotesModule()
	in.runMesh("push", node)
	oldHost, oldController := in.versions()
	oldBuilder := in.containerIDsAndStartTimes("builder")
	next := buildCurrentCheckout(t)
	mustRun(t, string(next), next.program("mesh-genesis"), "upgrade", "--dir", in.dir)
	in.runMesh("repo", "refresh")

	t.Log("new host and builder, released controller")
	in.runMesh("build", "host", "builder")
	in.runMesh("assign", "host", "--node", node)
	in.runMesh("push", node)
	in.awaitVersions(func(host, controller string) bool { return host != oldHost && controller == oldController })
	if in.containerIDsAndStartTimes("builder") == oldBuilder {
		t.Fatal("the builder was not replaced")
	}
	in.deployVersion("two")

	t.Log("released host, new controller")
	in.runMesh("unassign", "host", "--node", node)
	in.deploy("controller", "catalogue")
	in.awaitVersions(func(host, controller string) bool { return host == oldHost && controller != oldController })
	in.deployVersion("three")
	for _, command := range []string{"why notes " + node, "logs notes", "builds", "secret ls", "node show " + node, "export"} {
		if out := in.runShell("mesh " + command); !strings.Contains(out, "notes") {
			t.Errorf("mesh %s does not mention notes:\n%s", command, out)
		}
	}

	t.Log("a module that the released host cannot run is held back alone")
	before := in.containerIDsAndStartTimes("notes")
	in.commitFixture("current")
	in.runMesh("build", "notes", "pinned")
	in.runMesh("assign", "pinned", "--node", node)
	out := in.runShell("mesh push --yes " + node + " 2>&1 || true")
	if want := "mesh assign host --node " + node; !strings.Contains(out, want) {
		t.Errorf("the push does not print %q:\n%s", want, out)
	}
	assertEqual(t, "containers of the held-back module", in.containerIDsAndStartTimes("notes"), before)
	assertEqual(t, "version of the other module", in.readContainerFiles("pinned", "/www/version"), "one")
}

// deployVersion commits, builds and pushes a new version of the test application.
func (in *installation) deployVersion(version string) {
	in.t.Helper()
	in.writeAppFile("notes/version", version)
	in.commitAndPushApps()
	in.deploy("notes")
	assertEqual(in.t, "running version", in.readContainerFiles("notes", "/version"), version)
}

func (in *installation) versions() (host, controller string) {
	var status api.Status
	must(in.t, json.Unmarshal([]byte(in.runMesh("status", "-o", "json")), &status))
	return status.Nodes[0].Host, status.Version
}

func (in *installation) awaitVersions(want func(host, controller string) bool) {
	in.t.Helper()
	testenv.Eventually(in.t, testenv.Timeout, "the expected versions run",
		func() bool { return want(in.versions()) }, func() string { return in.runMesh("node", "show", node) })
}

//go:build compat

package compat

import (
	"encoding/json"
	"fmt"
	"regexp"
	"testing"

	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
)

func TestUpgradeKeepsOperationsRestorePointsAndKeptPathsVersion4(t *testing.T) {
	in := installEmptyRelease(t, testenv.Version4)
	released := in.tools
	t.Cleanup(func() { in.logStatusIfFailed("kept") })

	t.Log("launch two applications with the release, keep a path of one, and delete the other")
	front := in.assignIngress()
	in.runMesh("deploy", "ingress")
	front.roots.AppendCertsFromPEM([]byte(in.runMesh("cert", "ca")))
	kept, deleted := front.newStack("kept"), front.newStack("deleted")
	for _, s := range []stack{kept, deleted} {
		s.launch()
		s.writeData("saved")
	}
	kept.runInContainer("mkdir -p /srv/notes; echo saved >/srv/notes/first")
	in.runMesh("volume", "add", "kept", "/srv/notes")
	kept.deployEdit("two")
	removal := in.runShell("mesh rm deleted --delete-data --confirm deleted --yes 2>&1")
	undo := regexp.MustCompile(`to undo: (.*)`).FindStringSubmatch(removal)
	if undo == nil {
		t.Fatalf("the removal names no restore point:\n%s", removal)
	}
	backup := in.backUpModuleAndMesh("kept")
	operations := in.describeOperations("kept")
	containers := in.containerIDsAndStartTimes("kept")
	oldHost, oldController := in.versions()
	assertKept := func(when string) {
		t.Helper()
		kept.assertData(when, "saved")
		assertEqual(t, "kept path "+when, kept.runInContainer("cat /srv/notes/first"), "saved")
	}

	t.Log("upgrade")
	current := buildCurrentCheckout(t)
	in.tools = current
	in.runDocumentedUpgrade()
	in.awaitVersions(func(host, controller string) bool { return host != oldHost && controller != oldController })
	in.runMesh("push", node)
	assertEqual(t, "containers after the upgrade and a push", in.containerIDsAndStartTimes("kept"), containers)
	assertEqual(t, "operations after the upgrade", in.describeOperations("kept"), operations)
	assertKept("after the upgrade")

	t.Log("undo the removal from the release's restore point")
	in.runShell(undo[1] + " --yes")
	deleted.assertData("after the undo", "saved")

	t.Log("deploy with each CLI")
	in.tools = released
	kept.deployEdit("released CLI")
	in.tools = current
	kept.deployEdit("current CLI")
	assertKept("after the deploys")

	t.Log("change the data, and restore the release's backup")
	kept.writeData("unsaved")
	kept.runInContainer("echo unsaved >/srv/notes/first")
	in.runMesh("backup", "restore", "kept", backup.id)
	assertKept("after the restore")

	t.Log("return to the release's host, beside containers that the current one has created")
	containers = in.containerIDsAndStartTimes("kept", "deleted")
	in.runMesh("unassign", "host", "--node", node)
	in.runMesh("push", node)
	in.awaitVersions(func(host, _ string) bool { return host == oldHost })
	in.runMesh("push", node)
	assertEqual(t, "containers after the host's rollback", in.containerIDsAndStartTimes("kept", "deleted"), containers)
	kept.deployEdit("released host")
	assertKept("after a deploy on the release's host")
}

// describeOperations returns a line for each of a module's operations, of which there must be some.
func (in *installation) describeOperations(module string) (lines string) {
	in.t.Helper()
	var list api.OperationListOut
	must(in.t, json.Unmarshal([]byte(in.runMesh("call", "operations/list", fmt.Sprintf(`{"module": %q}`, module))), &list))
	if len(list.Operations) == 0 {
		in.t.Fatalf("%s has no operations", module)
	}
	for _, operation := range list.Operations {
		lines += fmt.Sprintln(operation.ID, operation.Kind, operation.State)
	}
	return lines
}

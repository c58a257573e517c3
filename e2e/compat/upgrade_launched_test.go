//go:build compat

package compat

import (
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/test/testenv"
)

func TestUpgradeKeepsLaunchedApplicationsVersion3(t *testing.T) {
	in := installEmptyRelease(t, testenv.Version3)
	released := in.tools
	t.Cleanup(func() { in.logStatusIfFailed("tracked") })

	t.Log("launch a git checkout and a plain directory with the release, and back up")
	front := in.assignIngress()
	in.runMesh("deploy", "ingress")
	tracked, plain := front.newStack("tracked"), front.newStack("plain")
	tracked.commitSource()
	stacks := []stack{tracked, plain}
	for _, s := range stacks {
		s.launch()
		s.writeData("saved")
		s.assertData("before the upgrade", "saved")
	}
	front.roots.AppendCertsFromPEM([]byte(in.runMesh("cert", "ca")))
	tracked.deployEdit("two")
	backup := in.backUpModuleAndMesh("tracked")
	running := []string{"tracked", "plain", "mesh-redis", "mesh-mysql"}
	containers := in.containerIDsAndStartTimes(running...)
	oldHost, oldController := in.versions()

	t.Log("upgrade")
	in.tools = buildCurrentCheckout(t)
	current := in.tools
	in.runDocumentedUpgrade()
	in.awaitVersions(func(host, controller string) bool { return host != oldHost && controller != oldController })
	in.runMesh("push", node)
	assertEqual(t, "containers after the upgrade and a push", in.containerIDsAndStartTimes(running...), containers)
	tracked.assertServes("two")
	plain.assertServes("one")
	for _, s := range stacks {
		s.assertData("after the upgrade", "saved")
	}

	t.Log("roll back to a version from before the upgrade, and build a stored snapshot")
	in.runMesh("rollback", "tracked")
	tracked.assertServes("one")
	in.runMesh("build", "plain", "--no-cache")

	t.Log("deploy with each CLI in turn")
	for _, step := range []struct {
		tools   checkout
		version string
	}{{released, "released CLI"}, {current, "current CLI"}, {released, "released CLI again"}} {
		in.tools = step.tools
		for _, s := range stacks {
			s.deployEdit(step.version)
			s.assertData("after a deploy with the "+step.version, "saved")
		}
	}

	t.Log("deploy the modules that the upgrade leaves to the operator, and a changed local database")
	in.tools = current
	for _, module := range []string{"ingress", "mesh-redis", "mesh-mysql"} {
		in.runMesh("deploy", module)
	}
	for _, s := range stacks {
		s.writeFile("data/app.db", sqliteHeader+"other local rows")
		s.deployEdit("three")
		s.assertData("after a deploy with a changed local database", "saved")
	}

	t.Log("change the data, and restore the release's backup")
	tracked.writeData("unsaved")
	in.runMesh("backup", "restore", "tracked", backup.id)
	tracked.assertData("after the restore", "saved")

	t.Log("remove and launch with the release's CLI")
	in.tools = released
	in.runMesh("rm", "plain", "--delete-data", "--confirm", "plain")
	if out := in.runShell("mesh module ls; mesh repo ls; mesh domain ls; mesh database ls"); strings.Contains(out, "plain") {
		t.Errorf("the removed module is still listed:\n%s", out)
	}
	plain = front.newStack("plain")
	plain.launch()
	plain.assertServes("one")
	assertEqual(t, "data of a new module with the removed one's name", plain.redis("KEYS", "*")+plain.mysql("SHOW TABLES"), "")
	tracked.assertData("after the removal of another module", "saved")
}

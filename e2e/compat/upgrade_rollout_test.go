//go:build compat

package compat

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
)

func TestUpgradeEndsARolloutAndKeepsOlderHostsWorkingVersion5(t *testing.T) {
	in := installEmptyRelease(t, testenv.Version5)
	t.Cleanup(func() { in.logStatusIfFailed("shop") })
	front := in.assignIngress()
	in.runMesh("deploy", "ingress")
	front.roots.AppendCertsFromPEM([]byte(in.runMesh("cert", "ca")))
	shop := front.newStack("shop")
	shop.launch()
	shop.writeData("saved")
	backup := in.backUpModuleAndMesh("shop")
	oldHost, oldController := in.versions()
	current := buildCurrentCheckout(t)

	t.Log("replace only the controller, during the soak of a rollout, with the release's CLI")
	mustRun(t, string(current), current.program("mesh-genesis"), "upgrade", "--dir", in.dir)
	in.runMesh("repo", "refresh")
	in.runMesh("config", "set", "shop", "GREETING=rollout", "--plain")
	in.runMesh("build", "controller")
	in.runMesh("push", node, "--detach", "--soak", "60s")
	in.awaitVersions(func(host, controller string) bool { return host == oldHost && controller != oldController })
	assertEqual(t, "rollout after the upgrade", in.rolloutState(), api.RolloutRunning)
	testenv.Eventually(t, 5*testenv.Timeout, "the rollout has ended",
		func() bool { return in.rolloutState() != api.RolloutRunning }, func() string { return in.runMesh("rollout", "ls") })
	assertEqual(t, "rollout", in.rolloutState(), api.RolloutDone)
	assertEqual(t, "config of the rollout", shop.runInContainer(`echo "$GREETING"`), "rollout")

	t.Log("roll the controller back, push with the old one, and upgrade it again")
	in.runMesh("rollback", "controller")
	in.awaitVersions(func(_, controller string) bool { return controller == oldController })
	in.runMesh("config", "set", "shop", "GREETING=older", "--plain")
	in.runMesh("push", node)
	assertEqual(t, "config of the old controller's push", shop.runInContainer(`echo "$GREETING"`), "older")
	in.runMesh("deploy", "controller", "--retry")
	in.awaitVersions(func(_, controller string) bool { return controller != oldController })
	assertEqual(t, "plan after the second upgrade", in.plannedModules(), "")
	in.runMesh("config", "set", "shop", "GREETING=hello", "--plain")
	assertEqual(t, "plan after a change", in.plannedModules(), "shop")
	shop.deployEdit("released CLI and host")

	t.Log("upgrade the rest")
	containers := in.containerIDsAndStartTimes("shop")
	in.tools = current
	in.runMesh("build", "--behind")
	in.runMesh("push", "--behind")
	in.runMesh("behind", "--exit-code")
	in.runDocumentedUpgrade() // assigns the module host
	in.awaitVersions(func(host, _ string) bool { return host != oldHost })
	assertEqual(t, "containers after the upgrade", in.containerIDsAndStartTimes("shop"), containers)
	in.runMesh("behind", "--exit-code")
	shop.deployEdit("current CLI and host")
	shop.assertData("after the upgrade", "saved")

	t.Log("change the data, and restore the release's backup")
	shop.writeData("unsaved")
	in.runMesh("backup", "restore", "shop", backup.id)
	shop.assertData("after the restore", "saved")
}

// plannedModules returns the modules that a push would release.
func (in *installation) plannedModules() string {
	var plan api.PlanOut
	must(in.t, json.Unmarshal([]byte(in.runMesh("plan", "-o", "json")), &plan))
	var modules []string
	for _, release := range plan.Modules {
		modules = append(modules, release.Module)
	}
	return strings.Join(modules, " ")
}

func (in *installation) rolloutState() string {
	var list api.RolloutListOut
	must(in.t, json.Unmarshal([]byte(in.runMesh("rollout", "ls", "-o", "json")), &list))
	return list.Rollouts[0].State
}

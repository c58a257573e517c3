//go:build compat

package compat

import (
	"bufio"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/lab/labtest"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
)

const (
	// previousCLI is the one that the lab has installed.
	previousCLI = "/usr/local/bin/mesh"
	// brokenSource is a copy of the checkout, in which one program fails.
	brokenSource    = "/srv/broken"
	checkoutUpgrade = "bin/mesh-genesis upgrade --dir $DIR --apply"
	brokenUpgrade   = checkoutUpgrade + " --source " + brokenSource
)

func TestPreviousReleaseUpgradesDespiteFailuresAndRestores(t *testing.T) {
	f := installPreviousRelease(t)
	f.deployEverywhere("ingress")
	web := f.deploySite("web")
	blog := f.deploySite("blog")
	containers := web.Containers(f.m1, f.m2, f.m3)
	ca := f.run(f.m1, "mesh cert ca")
	old := f.status()
	f.run(f.m1, "mesh backup key >/srv/recovery.key; mesh backup -o /srv/mesh.backup")
	rollout := f.startAndPauseRollout(blog)
	must(t, f.m3.Cut(t.Context()))
	f.useCheckout(buildCurrentCheckout(t))
	f.await("m3 is silent", func(now meshStatus) bool { return now.node("m3").State == api.NodeSilent })

	web.UnderRequests(ca, func() {
		f.upgradeToFailingController(old)
		f.killUpgradeAfterTheController(old)
		f.upgradeToFailingHost(old)
		f.upgrade()
	}, f.m1, f.m2)
	upgraded := f.status()
	for _, module := range []string{"catalogue", "controller", "builder"} {
		upgraded.assertReplaced(t, old, module, "m1")
	}
	for _, node := range []string{"m1", "m2"} {
		assertEqual(t, "host on "+node, upgraded.node(node).Host, upgraded.module("host").BuiltFrom)
		upgraded.assertReplaced(t, old, "ingress", node)
	}

	must(t, f.m3.Heal(t.Context()))
	web.UnderRequests(ca, func() {
		f.await("m3 has upgraded", func(now meshStatus) bool {
			m3 := now.node("m3")
			return m3.Host == now.module("host").BuiltFrom && m3.Applied == m3.Pushed
		})
		f.status().assertReplaced(t, old, "ingress", "m3")
		f.finishRollout(rollout)
	}, f.m1, f.m2, f.m3)
	f.status().assertReplaced(t, old, "blog", "m3")
	assertEqual(t, "containers after the upgrade", web.Containers(f.m1, f.m2, f.m3), containers)

	f.restore()
	restored := f.status()
	for _, module := range []string{"catalogue", "controller", "builder"} {
		restored.assertReplaced(t, old, module, "m1")
	}
	assertEqual(t, "restored controller", restored.Version, restored.module("controller").BuiltFrom)
	f.run(f.m1, "mesh build --behind; mesh push --behind --yes")
	f.upgrade()
	web.UnderRequests(ca, func() { f.run(f.m1, "mesh behind --exit-code") }, f.m1, f.m2, f.m3)
}

// upgrade runs the guide's command for a checkout.
func (f *fleet) upgrade() {
	command, err := testenv.CodeBlockFrom("../../docs/operations/upgrade.md", "bin/mesh-genesis upgrade")
	must(f.t, err)
	f.t.Log(f.run(f.m1, "exec 2>&1\n"+command))
}

// interruptUpgrade runs an upgrade, and calls action when that starts to deploy the module. /run/upgrade.pid has its process ID.
func (f *fleet) interruptUpgrade(command, module string, action func()) error {
	cmd := f.m1.Command(f.t.Context(), "sh", "-c", f.prelude+"echo $$ >/run/upgrade.pid; exec "+command+" 2>&1")
	out, err := cmd.StdoutPipe()
	must(f.t, err)
	must(f.t, cmd.Start())
	for lines := bufio.NewScanner(out); lines.Scan(); {
		f.t.Log(lines.Text())
		if strings.HasPrefix(lines.Text(), "$ mesh deploy "+module+" ") {
			action()
		}
	}
	return cmd.Wait()
}

// breakSource copies the checkout, and inserts a statement after a line of one file.
func (f *fleet) breakSource(file, line, statement string) {
	const script = `rm -rf "$1"; mkdir "$1"; tar --exclude ./bin --exclude ./.cache --exclude ./.git --exclude ./dist -c . | tar -xC "$1"`
	f.run(f.m1, script, brokenSource)
	path := f.m1.Path(brokenSource + "/" + file)
	before, after, found := strings.Cut(readFile(f.t, path), line+"\n")
	if !found {
		f.t.Fatalf("%s lacks the line %q", file, line)
	}
	must(f.t, os.WriteFile(path, []byte(before+line+"\n"+statement+"\n"+after), 0o644))
}

// upgradeToFailingController has the new controller fail after it has migrated the database and started its workers.
func (f *fleet) upgradeToFailingController(old meshStatus) {
	f.breakSource("reconcile/controller.go", "err := c.Host.Initialize(ctx)", `err = errors.Join(err, errors.New("broken"))`)
	f.mustFail(brokenUpgrade, `the upgrade stopped at "mesh deploy controller`)
	assertEqual(f.t, "controller after its failure", f.status().Version, old.Version)
	f.run(f.m1, previousCLI+" build web --no-cache")
}

// killUpgradeAfterTheController leaves the previous builder beside the new controller. The source has a host that fails to run.
func (f *fleet) killUpgradeAfterTheController(old meshStatus) {
	f.breakSource("cmd/mesh-host/main.go", "func main() {", `if len(os.Args) > 1 && os.Args[1] == "run" { os.Exit(1) }`)
	err := f.interruptUpgrade(brokenUpgrade, "controller", func() {
		f.run(f.m1, `kill -9 "$(cat /run/upgrade.pid)"`) // the deploy continues
	})
	if err == nil {
		f.t.Fatal("the upgrade was not killed")
	}
	f.await("the controller is replaced", func(now meshStatus) bool { return now.Version != old.Version })
	f.mustFail(previousCLI+" stop web --yes", "this program is of an earlier release than the controller")
	f.mustFail("mesh build web --no-cache", "the builder on m1 is of another release than the controller")
}

// upgradeToFailingHost also uses the previous hosts with the new controller.
func (f *fleet) upgradeToFailingHost(old meshStatus) {
	f.mustFail(brokenUpgrade, `the upgrade stopped at "mesh deploy host`)
	now := f.status()
	for _, node := range []string{"m1", "m2"} {
		assertEqual(f.t, "host on "+node+" after the failure", now.node(node).Host, old.node(node).Host)
	}
	f.mustFail("mesh rollback controller --yes", "backup")
	f.t.Log(f.run(f.m1, "exec 2>&1; mesh doctor -o json | grep node.outdated; mesh stop blog --yes; mesh start blog --yes"))
}

// startAndPauseRollout returns the ID of a rollout that has sent a new version only to its first node.
func (f *fleet) startAndPauseRollout(site labtest.Site) string {
	site.Commit("2")
	f.run(f.m1, `mesh repo refresh; mesh build "$1"; mesh push --behind --wave 1 --detach --soak 10s --yes`, site.Name)
	id := f.newestRollout().ID
	f.run(f.m1, `mesh rollout pause "$1"`, id)
	return id
}

func (f *fleet) finishRollout(id string) {
	assertEqual(f.t, "rollout after the upgrade", f.newestRollout().State, api.RolloutPaused)
	f.run(f.m1, `mesh rollout resume "$1" --yes`, id)
	f.await("the rollout has ended", func(meshStatus) bool { return f.newestRollout().State != api.RolloutRunning })
	assertEqual(f.t, "resumed rollout", f.newestRollout().State, api.RolloutDone)
}

func (f *fleet) newestRollout() api.Rollout {
	var list api.RolloutListOut
	must(f.t, testenv.DecodeJSON(f.run(f.m1, "mesh rollout ls -o json"), &list))
	return list.Rollouts[0]
}

// restore replaces the first machine's installation from the previous release's backup.
func (f *fleet) restore() {
	f.run(f.m1, "mesh-genesis uninstall --dir $DIR --yes")
	f.shareGoCaches()
	f.t.Log(f.run(f.m1, "mesh-genesis restore --dir $DIR --file /srv/mesh.backup --key-file /srv/recovery.key --offline 2>&1"))
	restored := time.Now()
	f.await("every node has reconnected, which a push requires", func(now meshStatus) bool {
		return !slices.ContainsFunc(now.Nodes, func(n api.Node) bool { return n.LastReport.Before(restored) })
	})
}

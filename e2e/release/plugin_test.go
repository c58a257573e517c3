//go:build packages

package release

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"testing"

	"github.com/mesh-control/mesh/internal/lab/labtest"
	"github.com/mesh-control/mesh/internal/test/testenv"
)

const (
	pluginsPage  = "development/plugins.md"
	addPlugin    = "mesh-genesis plugin add /srv/racks --dir /srv/mesh"
	applyUpgrade = "mesh-genesis upgrade --dir /srv/mesh --apply"
)

// pluginLab is separate from the others, because its first machine is turned off.
var pluginLab labtest.Shared

// pluginMesh is the first machine of a mesh that gets the manual's plugin.
type pluginMesh struct {
	machine
	visits int // rows in the plugin's table
}

func TestPluginFromTheManual(t *testing.T) {
	p := &pluginMesh{machine: pluginMachine(t, "m1")}
	p.runDocumented(installPage, installCommand)
	p.writePlugin()
	for _, step := range []struct {
		name string
		run  func()
	}{
		{"FailedAdd", p.testFailedAdd}, {"Add", p.testAdd}, {"PrebuiltUpgrade", p.testPrebuiltUpgrade},
		{"Recovery", p.testRecovery}, {"Upgrade", p.testUpgrade}, {"IncompatibleUpgrade", p.testIncompatibleUpgrade},
		{"RestoreFromFile", p.testRestoreFromFile}, {"Remove", p.testRemove},
	} {
		t.Run(step.name, func(t *testing.T) {
			p.t = t
			defer func() { p.logStateIfFailed() }()
			step.run()
		})
	}
}

// pluginMachine returns a machine with the packages, and without Go, git or the checkout.
func pluginMachine(t testing.TB, name string) machine {
	pluginLab.Require(t, commandTimeout, func(ctx context.Context) error { return startLab(ctx, &pluginLab, "plugin", 2) })
	found, err := pluginLab.Lab.Machine(name)
	must(t, err)
	m := machine{found, t}
	m.removeDevelopmentTools()
	m.shareGoCache()
	m.runDocumented(installPage, downloadCommand)
	return m
}

// writePlugin creates /srv/racks from the page's code blocks that start with a file's name. The real machine is the workstation.
func (p *pluginMesh) writePlugin() {
	page, err := os.ReadFile("../../docs/" + pluginsPage)
	must(p.t, err)
	dir := filepath.Join(p.t.TempDir(), "racks")
	must(p.t, os.MkdirAll(dir+"/migrations", 0o755))
	for _, block := range regexp.MustCompile("(?s)```\\w+\n(?://|--) (\\S+)\n(.*?)```").FindAllSubmatch(page, -1) {
		must(p.t, os.WriteFile(filepath.Join(dir, string(block[1])), block[2], 0o644))
	}
	createModule, err := testenv.CodeBlockFrom("../../docs/"+pluginsPage, "go mod init")
	must(p.t, err)
	const script = `ln -s "$(realpath ../..)" "$0/../mesh"; cd "$0"; eval "$1"; cp -r . "$2"`
	must(p.t, run(exec.CommandContext(p.t.Context(), "sh", "-ec", script, dir, createModule, p.Path("/srv/racks"))))
}

// follow runs a code block of the page, in the directory that has the plugin.
func (p *pluginMesh) follow(prefix string) {
	p.t.Helper()
	block, err := testenv.CodeBlockFrom("../../docs/"+pluginsPage, prefix)
	must(p.t, err)
	p.t.Log(block + p.shell("cd /srv\n"+block))
}

func (p *pluginMesh) expect(script, pattern string) {
	p.t.Helper()
	out := p.shell(script)
	if p.t.Logf("%s\n%s", script, out); !regexp.MustCompile(pattern).MatchString(out) {
		p.t.Errorf("the output does not match %s", pattern)
	}
}

// expectNoChange runs a script that must fail before it changes the source, the stored plugins, a build or the controller.
func (p *pluginMesh) expectNoChange(script, want string) {
	p.t.Helper()
	state := func() string {
		return p.containerIDs("controller")["controller"] + p.shell(`cat /srv/mesh/node/var/lib/mesh/repositories/mesh.git/refs/heads/main
sha256sum /srv/mesh/genesis/*.json; mesh module ls -o json | grep '"digest"'`)
	}
	before := state()
	p.mustFail(script, want)
	if after := state(); after != before {
		p.t.Errorf("after %s:\n%s\nwant:\n%s", script, after, before)
	}
}

// checkControllerIsCurrent checks that no build or push would replace the controller.
func (p *pluginMesh) checkControllerIsCurrent() {
	p.t.Helper()
	p.shell("mesh repo refresh; if (mesh behind; mesh plan) | grep controller; then exit 1; fi")
}

func (p *pluginMesh) checkPluginWorks() {
	p.t.Helper()
	p.expect("mesh plugin ls", `racks +running +added \w+ +scheduler:racks@1, step:switch-port@1`)
	p.mustFail("mesh reservation create --tenant trial --memory 600M", "a trial may reserve at most 512 MiB")
	p.expect("mesh place wireguard --explain", `racks.cool × 2`)
	p.expect("mesh visit rack=a", `"earlier": `+strconv.Itoa(p.visits))
	p.visits++
	p.checkControllerIsCurrent()
}

func (p *pluginMesh) testFailedAdd() {
	addChanged := func(change string) string {
		return `cd "$(mktemp -d)"; cp -r /srv/racks/. .; ` + change + "; mesh-genesis plugin add . --dir /srv/mesh"
	}
	p.expectNoChange(addChanged("sed -i s/node.Label/node.Tag/ rules.go"), "rules.go:")
	p.expectNoChange(addChanged("sed -i s/mesh:racks:/mesh:nodes:/ visits.go"), "must be mesh:racks:<verb>")
	p.mustFail(addChanged("echo 'SELECT 1/0' >migrations/0002_broken.sql"), "The controller runs with its previous plugins")
	p.expect("mesh plugin ls", "no plugins")
	p.checkControllerIsCurrent()
}

func (p *pluginMesh) testAdd() {
	p.follow("mesh-genesis plugin add")
	p.follow("mesh assign controller")
	p.shell("mesh node label n1 aisle=cool; rm -r /srv/racks")
	p.checkPluginWorks()
}

func (p *pluginMesh) testPrebuiltUpgrade() {
	p.expect(applyUpgrade+" --all", `\$ mesh build controller --timeout`) // the command of mesh setup --upgrade; it compiles nothing else
	p.checkPluginWorks()
}

func (p *pluginMesh) testRecovery() {
	p.shell(`mkdir -p /srv/saved/backups; cd /srv/saved; mesh backup key >recovery.key
mesh backup target /srv/saved/backups --key-file recovery.key; mesh backup run`)
	next := pluginMachine(p.t, "m2")
	must(p.t, run(exec.CommandContext(p.t.Context(), "cp", "-a", p.Path("/srv/saved"), next.Path("/srv/saved"))))
	must(p.t, p.Kill())
	p.machine = next
	p.recoverMesh(fromDirectory, nil)
	p.checkPluginWorks()
}

func (p *pluginMesh) testUpgrade() {
	p.simulateNextRelease()
	p.writePlugin()
	p.shell("mesh-genesis upgrade --dir /srv/mesh; mesh repo refresh; mesh build controller")
	p.expectNoChange(addPlugin, "the imported release is not rolled out")
	p.expect(applyUpgrade, "the release compiles with racks")
	p.shell(`docker logs "$1" 2>&1 | grep 'the next release'`, p.containerIDs("controller")["controller"])
	p.checkPluginWorks()
}

// The release renames a function that the plugin uses, so no version of the plugin compiles with both releases.
func (p *pluginMesh) testIncompatibleUpgrade() {
	p.shell(`echo 'package racks; import "github.com/mesh-control/mesh/reconcile"; var _ = reconcile.ReadKey' >/srv/racks/key.go; ` + addPlugin)
	p.shell(`PATH=$PATH:/srv/git-only; cd "$(mktemp -d)"; git clone -q "$1/source.git" .
sed -i s/ReadKey/LoadKey/ modules/controller/reconcile/*.go /srv/racks/key.go; git commit -qam Rename; git push -q origin main`, carriedDir)
	p.expectNoChange(applyUpgrade+" --all", "undefined: reconcile.ReadKey")
	p.checkPluginWorks()
	p.follow("mesh-genesis upgrade")
	p.checkPluginWorks()
}

func (p *pluginMesh) testRestoreFromFile() {
	p.shell("rm -r /srv/racks; mesh backup -o /srv/saved/mesh.backup; mesh-genesis uninstall --dir /srv/mesh --yes")
	p.shareGoCache()
	p.t.Log(p.shell("cd /srv/saved; mesh-genesis restore --dir /srv/mesh --file mesh.backup --key-file recovery.key"))
	p.checkPluginWorks()
}

func (p *pluginMesh) testRemove() {
	p.follow("mesh-genesis plugin rm")
	p.shell("mesh-genesis upgrade --dir /srv/mesh; mesh reservation create --tenant trial --memory 600M")
	p.expect("mesh plugin ls", "no plugins")
	p.checkControllerIsCurrent()
}

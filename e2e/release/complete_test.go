//go:build packages

package release

import (
	"strings"
	"testing"
)

func TestAirGappedMeshUpgradesFromCompletePackageWithoutCompiling(t *testing.T) {
	t.Parallel()
	m := labMachine(t, "m5")
	m.removeDevelopmentTools()
	m.shareGoCache()
	m.installVersion6(completePackages...)
	m.shell(`mesh-genesis install --dir /srv/mesh --address "$1" --offline; mesh deploy ingress --yes`, m.Address)
	m.deployApplication()
	modules := []string{"hello", "controller", "catalogue", "builder", "registry", "postgres"}
	before := m.containerIDs(modules...)

	const upgrade = "mesh-genesis upgrade --dir /srv/mesh --apply --all --release-url " + releaseURL + "/absent"
	m.shell("dpkg --remove mesh-genesis-complete")
	m.runDocumented(installPage, downloadCommand)
	m.mustFail(upgrade, "mesh-genesis-complete")
	m.shell(`curl -fsS "$1/install.sh" | sh -s -- --complete "$1"`, releaseURL)
	out := m.shell(upgrade)
	t.Log(out)
	m.checkNothingWasCompiled(out)
	m.checkApplicationResponds()
	after := m.containerIDs(modules...)

	t.Log(m.shell(upgrade))
	for module, id := range m.containerIDs(modules...) {
		if replaced := after[module] != before[module]; replaced != (module != "hello") || id != after[module] {
			t.Errorf("%s: replaced by the upgrade: %v, by its repetition: %v", module, replaced, id != after[module])
		}
	}
	for command, want := range map[string]string{
		"mesh-genesis verify --dir /srv/mesh": "ok    controller",
		"mesh trace controller":               "verified",
		"mesh build postgres --verify":        "provisioner matches the stored digest",
	} {
		if out := m.shell(command + " || true"); !strings.Contains(out, want) {
			t.Errorf("%s printed:\n%s\nwant %q", command, out, want)
		}
	}
}

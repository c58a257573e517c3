//go:build packages

package release

import (
	"cmp"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"testing"

	"github.com/mesh-control/mesh/internal/test/testenv"
)

// previousVariable is like testenv.ReleaseVariable, for the last release whose package had all files.
const previousVariable = "MESH_TEST_PREVIOUS_RELEASE"

var previousReleaseLock sync.Mutex

// installPreviousRelease installs the packages of [testenv.Version3], and leaves them in /srv. They are built once, in the cached checkout.
func (m machine) installPreviousRelease() {
	m.t.Helper()
	previousReleaseLock.Lock()
	defer previousReleaseLock.Unlock()
	checkout := testenv.ReleasedCheckout(m.t, testenv.Version3)
	release := cmp.Or(os.Getenv(previousVariable), filepath.Join(checkout, "dist"))
	if _, err := os.Stat(filepath.Join(release, "SHA256SUMS")); err != nil {
		_, err = testenv.FindOrBuildRelease(m.t.Context(), previousVariable, checkout, checkout)
		must(m.t, err)
	}
	must(m.t, run(exec.CommandContext(m.t.Context(), "sh", "-ec", `cp "$0"/mesh_*_$1.deb "$0"/mesh-genesis_*_$1.deb "$2"`, release, runtime.GOARCH, m.Path("/srv"))))
	m.shell("dpkg --install /srv/mesh_*.deb /srv/mesh-genesis_*.deb")
}

func TestAirGappedMeshUpgradesFromCompletePackageWithoutCompiling(t *testing.T) {
	t.Parallel()
	m := labMachine(t, "m5")
	m.removeDevelopmentTools()
	m.shareGoCache()
	m.installPreviousRelease()
	m.shell(`mesh-genesis install --dir /srv/mesh --address "$1" --offline; mesh deploy ingress --yes`, m.Address)
	m.deployApplication()
	modules := []string{"hello", "controller", "catalogue", "builder", "registry", "postgres"}
	before := m.containerIDs(modules...)

	const upgrade = "mesh-genesis upgrade --dir /srv/mesh --apply --all --release-url " + releaseURL + "/absent"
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

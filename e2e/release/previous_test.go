//go:build packages

package release

import (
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

var releasedPackagesLock sync.Mutex

// releasedPackages returns the directory with a release's packages. They are built once, in the cached checkout.
func releasedPackages(t testing.TB, commit string) string {
	t.Helper()
	releasedPackagesLock.Lock()
	defer releasedPackagesLock.Unlock()
	checkout := testenv.ReleasedCheckout(t, commit)
	release := filepath.Join(checkout, "dist")
	if _, err := os.Stat(filepath.Join(release, "SHA256SUMS")); err != nil {
		must(t, run(exec.CommandContext(t.Context(), "make", "-C", checkout, "packages", "TARGETS=linux/"+runtime.GOARCH)))
	}
	return release
}

// installVersion3 installs the packages of [testenv.Version3], which have the earlier servers.
func (m machine) installVersion3() {
	m.t.Helper()
	release := os.Getenv(previousVariable)
	if release == "" {
		release = releasedPackages(m.t, testenv.Version3)
	}
	m.installReleased(release, "mesh", "mesh-genesis")
}

// installVersion6 installs the packages of the oldest release that this one upgrades.
func (m machine) installVersion6() {
	m.t.Helper()
	m.shell("rm -f /srv/mesh*.deb")
	m.installReleased(releasedPackages(m.t, testenv.Version6), "mesh", "mesh-genesis", "mesh-genesis-complete")
}

// installReleased installs packages from a release's directory, and leaves them in /srv.
func (m machine) installReleased(release string, packages ...string) {
	m.t.Helper()
	for _, name := range packages {
		must(m.t, run(exec.CommandContext(m.t.Context(), "sh", "-ec", `cp "$0/$1"_*_$2.deb "$3"`, release, name, runtime.GOARCH, m.Path("/srv"))))
	}
	m.shell("dpkg --install /srv/mesh*.deb")
}

func TestUpgradeAndRestoreFromThePackagesOfVersion6(t *testing.T) {
	t.Parallel()
	m := labMachine(t, "m6")
	m.removeDevelopmentTools()
	m.installVersion6()
	m.shell(`mesh-genesis install --dir /srv/mesh --address "$1"; mesh deploy ingress --yes`, m.Address)
	m.deployApplication()
	before := m.containerIDs("hello", "controller", "catalogue", "builder")
	m.shell("mesh backup key >/srv/recovery.key; mesh backup --images -o /srv/mesh.backup")

	m.runDocumented(installPage, downloadCommand)
	m.checkNothingWasCompiled(m.runDocumented(upgradePage, "mesh-genesis upgrade"))
	for module, id := range m.containerIDs("hello", "controller", "catalogue", "builder") {
		if got, want := id != before[module], module != "hello"; got != want {
			t.Errorf("the upgrade replaced %s: %v, want %v", module, got, want)
		}
	}
	m.checkApplicationResponds()

	t.Log(m.shell("mesh-genesis upgrade --dir /srv/mesh --apply --all"))
	t.Log(m.shell("mesh behind --exit-code"))
	m.releaseNewCommit()

	m.shell("mesh-genesis uninstall --dir /srv/mesh --yes; docker images --quiet 'mesh-toolchain/*' | xargs -r docker rmi")
	out := m.shell("mesh-genesis restore --dir /srv/mesh --file /srv/mesh.backup --key-file /srv/recovery.key")
	m.checkNothingWasCompiled(out)
	if want := "building controller, catalogue, builder, host from this one"; !strings.Contains(out, want) {
		t.Errorf("the restore printed:\n%s\nwant %q", out, want)
	}
}

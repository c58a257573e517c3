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

	"github.com/mesh-control/mesh/internal/lab"
	"github.com/mesh-control/mesh/internal/lab/labtest"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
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

// completePackages are those of a first machine without a network.
var completePackages = []string{"mesh", "mesh-genesis", "mesh-genesis-complete"}

// installVersion6 installs packages of the oldest release that this one upgrades.
func (m machine) installVersion6(packages ...string) {
	m.t.Helper()
	m.shell("rm -f /srv/mesh*.deb")
	m.installReleased(releasedPackages(m.t, testenv.Version6), packages...)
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
	l := startOwnLab(t, "previous", 3)
	m, n2, n3 := findMachine(t, l, "m1"), findMachine(t, l, "m2"), findMachine(t, l, "m3")
	nodes := []*lab.Machine{m.Machine, n2.Machine, n3.Machine}
	m.removeDevelopmentTools()
	m.installVersion6(completePackages...)
	m.shell(`mesh-genesis install --dir /srv/mesh --address "$1"`, m.Address)
	for name, node := range map[string]machine{"n2": n2, "n3": n3} {
		node.removeDevelopmentTools()
		node.installVersion6("mesh-host")
		node.shell(m.shell(`mesh node invite "$1" 2>/dev/null`, name))
	}
	site := labtest.Site{T: t, Name: "web", Git: findMachine(t, l, "git").Machine}
	m.shell(`mesh repo add "$1"; mesh repo refresh
for module in ingress web; do mesh assign $module --node n1 --node n2 --node n3; mesh deploy $module --soak 0 --yes; done`, site.Commit("1"))
	containers := site.Containers(nodes...)
	before := m.containerIDs("controller", "catalogue", "builder")
	m.shell("mesh backup key >/srv/recovery.key; mesh backup --images -o /srv/mesh.backup")

	ca := m.shell("mesh cert ca")
	site.UnderRequests(ca, func() {
		m.runDocumented(installPage, downloadCommand)
		m.checkNothingWasCompiled(m.runDocumented(upgradePage, "mesh-genesis upgrade"))
	}, nodes...)
	for module, id := range m.containerIDs("controller", "catalogue", "builder") {
		if id == before[module] {
			t.Errorf("the upgrade did not replace %s", module)
		}
	}
	if got := site.Containers(nodes...); got != containers {
		t.Errorf("containers after the upgrade:\n%s\nwant:\n%s", got, containers)
	}
	if status := m.shell("mesh status -o json"); strings.Contains(status, api.ReasonHostOutdated) {
		t.Errorf("a host is still outdated:\n%s", status)
	}

	t.Log(m.shell("mesh-genesis upgrade --dir /srv/mesh --apply --all"))
	t.Log(m.shell("mesh behind --exit-code"))
	site.Commit("2")
	site.UnderRequests(ca, func() { t.Log(m.shell("mesh repo refresh; mesh build --behind; mesh push --behind --yes")) }, nodes...)
	if site.Containers(nodes...) == containers {
		t.Error("a new commit has replaced no container")
	}

	m.shell("mesh-genesis uninstall --dir /srv/mesh --yes; docker images --quiet 'mesh-toolchain/*' | xargs -r docker rmi")
	out := m.shell("mesh-genesis restore --dir /srv/mesh --file /srv/mesh.backup --key-file /srv/recovery.key")
	m.checkNothingWasCompiled(out)
	if want := "building controller, catalogue, builder, host from this one"; !strings.Contains(out, want) {
		t.Errorf("the restore printed:\n%s\nwant %q", out, want)
	}
}

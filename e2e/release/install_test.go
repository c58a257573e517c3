//go:build packages

package release

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/klauspost/compress/zstd"

	"github.com/mesh-control/mesh/internal/install/carried"
	"github.com/mesh-control/mesh/schema"
)

const (
	installPage = "getting-started/install.md"
	upgradePage = "operations/upgrade.md"
	carriedDir  = "/usr/lib/mesh/carried"

	// The first words of two code blocks on installPage.
	downloadCommand = "curl -fsSL $RELEASE/install.sh"
	installCommand  = "mesh-genesis install --dir /srv/mesh --address 10.0.0.5 --domain"
)

func TestInstallAndUpgradeFromPackageWithoutGo(t *testing.T) {
	t.Parallel()
	m := labMachine(t, "m1")
	m.removeDevelopmentTools()
	m.shareGoCache()
	m.runDocumented(installPage, downloadCommand)
	m.tamperWithProgram("catalogue", "mesh-catalogue")
	m.checkNothingWasCompiled(m.runDocumented(installPage, installCommand))
	m.mustFail("mesh build catalogue --verify", "StoredArtifactDiffers")
	t.Log(m.shell("mesh build catalogue --no-cache; mesh deploy catalogue --yes; mesh build catalogue --verify"))
	m.deployApplication()
	if mappings := m.shell("mesh registry mappings"); strings.Contains(mappings, "docker.io") {
		t.Errorf("local images replace public ones, although --offline was not given:\n%s", mappings)
	}

	before := m.containerIDs("hello", "postgres", "broker", "controller", "registry")
	m.simulateNextRelease()
	m.runDocumented(upgradePage, "mesh-genesis upgrade")
	for module, id := range m.containerIDs("hello", "postgres", "broker", "controller", "registry") {
		if got, want := id != before[module], module == "controller" || module == "registry"; got != want {
			t.Errorf("the upgrade replaced %s: %v, want %v", module, got, want)
		}
	}
	m.checkApplicationResponds()
	m.shell("test -x /srv/mesh/node/var/lib/mesh/programs/host/mesh-host")

	m.shell("dpkg --purge mesh-genesis; mesh status") // the mesh runs its own copies of the programs
	m.checkApplicationResponds()
	m.releaseNewCommit()
}

func TestInstallAndRestoreFromGitURL(t *testing.T) {
	t.Parallel()
	m := labMachine(t, "m2")
	labMachine(t, "git").shell(`export GIT_DIR="$(mktemp -d)"; git init -q --initial-branch=main
cd /usr/src/mesh; git --work-tree=. add -A; git --work-tree=. commit -qm Mesh; git push -q http://git/mesh.git main`)
	m.shell("umount /usr/src/mesh")
	m.runDocumented(installPage, "mesh-genesis install --source")
	m.deployApplication()

	// The builder has no Go proxy here, so only the installer can build modules such as postgres.
	t.Log(m.shell(`mesh backup key >recovery.key; mesh backup -o mesh.backup; mesh-genesis uninstall --dir /srv/mesh --yes
mesh-genesis restore --dir /srv/mesh --source http://git/mesh.git --file mesh.backup --key-file recovery.key`))
	if built := m.shell("mesh build --behind 2>/dev/null"); !strings.Contains(built, "hello") || strings.Contains(built, "\n") {
		t.Errorf("builds after the restore:\n%s\nwant only hello", built)
	}
	m.shell("mesh push --behind --yes")
	m.checkApplicationResponds()
	m.releaseNewCommit()
}

// releaseNewCommit takes a change of the application's page through the loop. Only the push may change what serves.
func (m machine) releaseNewCommit() {
	m.t.Helper()
	labMachine(m.t, "git").shell(`cd "/srv/$1"; sed -i 's/echo hello/echo changed/' Dockerfile
git commit -qam 'Change the page'; git push -q`, m.Name)
	m.t.Log(m.shell("mesh repo refresh; mesh build --behind"))
	m.checkApplicationResponds()
	m.t.Log(m.shell("mesh push --behind --yes"))
	m.checkPage("changed")
}

// removeDevelopmentTools hides the checkout, Go, git and the servers, and removes the programs that the lab installed.
func (m machine) removeDevelopmentTools() {
	m.t.Helper()
	compiler, err := exec.LookPath("go")
	must(m.t, err)
	m.shell(`umount /usr/src/mesh; rm /usr/local/bin/mesh /usr/local/bin/mesh-*; mv /usr/bin/git /srv/hidden-git
for dir in /usr/lib/postgresql /usr/lib/rabbitmq /usr/lib/erlang; do mount -t tmpfs none "$dir"; done
mount --bind /dev/null "$1"
for program in go git mesh; do if $program version; then exit 1; fi; done 2>/dev/null`, compiler)
}

// tamperWithProgram changes a prebuilt program in the installed package, and its digest in the index.
func (m machine) tamperWithProgram(module, program string) {
	m.t.Helper()
	file := m.Path(filepath.Join(carriedDir, "programs", module, program+".zst"))
	packed, err := os.ReadFile(file)
	must(m.t, err)
	before, err := zstd.DecodeTo(nil, packed)
	must(m.t, err)
	after := slices.Concat(before, []byte("\n"))
	must(m.t, os.WriteFile(file, zstd.EncodeTo(nil, after), 0o600))
	m.shell(`sed -i "s/$2/$3/" "$1/programs/index.json"`, carriedDir, schema.Digest(before), schema.Digest(after))
}

// checkNothingWasCompiled checks an installer's output, and that the engine has never loaded the compiler's image.
func (m machine) checkNothingWasCompiled(output string) {
	m.t.Helper()
	images := m.shell("docker images --quiet 'mesh-toolchain/*'")
	if images != "" || !strings.Contains(output, "prebuilt") || strings.Contains(output, "from source") {
		m.t.Errorf("the installer has compiled something; toolchain images: %q, output:\n%s", images, output)
	}
}

// simulateNextRelease changes the controller's source and the registry's image in the installed package.
func (m machine) simulateNextRelease() {
	m.t.Helper()
	m.shell(`mkdir /srv/git-only; ln -s /srv/hidden-git /srv/git-only/git; PATH=$PATH:/srv/git-only
cd "$(mktemp -d)"; git clone -q "$1/source.git" .
printf 'package main\n\nfunc init() { println("the next release") }\n' >modules/controller/cmd/mesh-controller/next.go
git add -A; git commit -qm 'The next release'; git push -q origin main`, carriedDir)

	program, err := os.ReadFile(m.Path("/usr/lib/mesh/mesh-registry"))
	must(m.t, err)
	changed, dir := filepath.Join(m.t.TempDir(), "mesh-registry"), m.Path(carriedDir)
	must(m.t, os.WriteFile(changed, append(program, '\n'), 0o600))
	image, err := carried.Registry(changed)(m.t.Context(), dir)
	must(m.t, err)
	images, err := carried.ReadIndex(dir)
	must(m.t, err)
	images[slices.IndexFunc(images, func(i carried.Image) bool { return i.Reference == image.Reference })] = image
	must(m.t, carried.WriteIndex(dir, images))
}

// containerIDs returns the IDs of each module's running containers.
func (m machine) containerIDs(modules ...string) map[string]string {
	m.t.Helper()
	ids := map[string]string{}
	for _, module := range modules {
		if ids[module] = m.shell(`docker ps --quiet --filter "label=mesh.module=$1"`, module); ids[module] == "" {
			m.t.Fatalf("%s has no running container", module)
		}
	}
	return ids
}

//go:build packages

package release

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/lab"
	"github.com/mesh-control/mesh/internal/lab/labtest"
	"github.com/mesh-control/mesh/internal/test/testenv"
)

// releaseVariable names a directory that `make packages` has filled. If it is unset, the tests build the packages.
const releaseVariable = "MESH_TEST_RELEASE"

// commandTimeout allows for compiling the control plane on a slow machine.
const commandTimeout = 25 * time.Minute

var shared labtest.Shared

func TestMain(m *testing.M) { shared.Main(m) }

// setUpLab starts two machines without internet access. Their programs come from the release's tarball, and m1 has the
// release's files in /srv/download.
func setUpLab(ctx context.Context) error {
	work, err := os.MkdirTemp("/var/tmp", "release-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(work)
	release := os.Getenv(releaseVariable)
	if release == "" {
		release = filepath.Join(work, "dist")
		if err := run(exec.CommandContext(ctx, "make", "-C", "../..", "packages", "DIST="+release, "TARGETS=linux/"+runtime.GOARCH)); err != nil {
			return err
		}
	}
	const unpack = `tar -xzf "$0"/mesh_*_linux_$1.tar.gz -C "$2" --exclude mesh/carried`
	if err := run(exec.CommandContext(ctx, "sh", "-ec", unpack, release, runtime.GOARCH, work)); err != nil {
		return err
	}
	programs := filepath.Join(work, "mesh")
	if err := testenv.InstallPrograms(programs, "../../cmd/mesh-lab"); err != nil {
		return err
	}
	shared.Lab, err = lab.Up(ctx, lab.Config{
		Name: fmt.Sprintf("release-%d", os.Getpid()), Machines: 2, Programs: programs, Checkout: "../..", Owned: true, Out: &shared.Output,
	})
	if err != nil {
		return err
	}
	m1, err := shared.Lab.Machine("m1")
	if err != nil {
		return err
	}
	const download = `mkdir "$2"; cp "$0"/SHA256SUMS "$0"/*_$1.deb "$2"`
	if err := run(exec.CommandContext(ctx, "sh", "-ec", download, release, runtime.GOARCH, m1.Path("/srv/download"))); err != nil {
		return err
	}
	return shared.Lab.CutOutside(ctx)
}

func run(cmd *exec.Cmd) error {
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w\n%s", cmd, err, out)
	}
	return nil
}

// machine is one test's handle to a lab machine.
type machine struct {
	*lab.Machine
	t *testing.T
}

func labMachine(t *testing.T, name string) machine {
	t.Helper()
	shared.Require(t, commandTimeout, setUpLab)
	m, err := shared.Lab.Machine(name)
	must(t, err)
	return machine{m, t}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// shell runs a script that must succeed, and returns its output.
func (m machine) shell(script string, args ...string) string {
	m.t.Helper()
	ctx, cancel := context.WithTimeout(m.t.Context(), commandTimeout)
	defer cancel()
	out, err := m.Command(ctx, "sh", append([]string{"-ec", script, "sh"}, args...)...).CombinedOutput()
	if err != nil {
		m.t.Fatalf("on %s: %s\n%v\n%s", m.Name, script, err, out)
	}
	return strings.TrimSpace(string(out))
}

// runDocumented runs a page's code block from the line that starts with prefix.
func (m machine) runDocumented(page, prefix string) string {
	m.t.Helper()
	block, err := testenv.CodeBlockFrom("../../docs/"+page, prefix)
	must(m.t, err)
	out := m.shell("cd /srv/download 2>/dev/null || true\n" + strings.NewReplacer(
		"10.0.0.5", m.Address, "https://github.com/mesh-control/mesh.git", "http://git/mesh.git",
		"apt install", "apt-get install --yes --no-install-recommends", "_amd64", "_"+runtime.GOARCH,
	).Replace(block))
	m.t.Logf("%s%s", block, out)
	return out
}

// shareGoCache lets the machine's builds use the real machine's Go build cache, which saves minutes.
func (m machine) shareGoCache() {
	m.t.Helper()
	must(m.t, testenv.ShareGoCache(m.t.Context(), "n1", func(args ...string) *exec.Cmd { return m.Command(m.t.Context(), "docker", args...) }))
}

// deployApplication pushes a web server to the lab's git host, deploys it on the machine and requests its page.
func (m machine) deployApplication() {
	m.t.Helper()
	git := labMachine(m.t, "git")
	url := "http://" + git.Address + "/" + m.Name + ".git"
	git.shell(`cd "$(mktemp -d)"; git init -q --initial-branch=main
cp /usr/src/mesh/e2e/release/testdata/hello/* .; git add -A; git commit -qm 'Add hello'; git push -q "$1" main`, url)
	m.shell(`mesh repo add "$1"; mesh deploy hello --yes`, url)
	m.checkApplicationResponds()
}

func (m machine) checkApplicationResponds() {
	m.t.Helper()
	if got := m.shell(`curl -fsS --max-time 60 "http://$1:8080/"`, m.Address); got != "hello" {
		m.t.Errorf("the application's page = %q, want hello", got)
	}
}

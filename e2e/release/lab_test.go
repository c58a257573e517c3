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

// commandTimeout allows for compiling the control plane on a slow machine.
const commandTimeout = 25 * time.Minute

var shared labtest.Shared

func TestMain(m *testing.M) {
	labtest.Main(m, &shared, &recoveryLab, &repairLab, &setupLab, &serversLab, &pluginLab, &firstUseLab)
}

// releaseURL is where the lab's git machine serves the release's files.
const releaseURL = "http://git:8000/release"

func setUpLab(ctx context.Context) error { return startLab(ctx, &shared, "release", 5) }

// startLab starts machines without internet access. Their programs come from the release's tarball.
func startLab(ctx context.Context, shared *labtest.Shared, name string, machines int) error {
	work, err := os.MkdirTemp("/var/tmp", "release-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(work)
	release, err := testenv.FindOrBuildRelease(ctx, testenv.ReleaseVariable, "../..", work)
	if err != nil {
		return err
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
		Name: fmt.Sprintf("%s-%d", name, os.Getpid()), Machines: machines, Programs: programs, Checkout: "../..", Owned: true, Out: &shared.Output,
	})
	if err != nil {
		return err
	}
	git, err := shared.Lab.Machine("git")
	if err != nil {
		return err
	}
	const publish = `mkdir -p "$1/release"; cp "$0"/* "$1/release"`
	if err := run(exec.CommandContext(ctx, "sh", "-ec", publish, release, git.Path("/srv/www"))); err != nil {
		return err
	}
	if err := run(git.Command(ctx, "sh", "-c", "busybox httpd -p 8000 -h /srv/www >/dev/null 2>&1")); err != nil {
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
	t testing.TB
}

func labMachine(t testing.TB, name string) machine {
	t.Helper()
	shared.Require(t, commandTimeout, setUpLab)
	return findMachine(t, shared.Lab, name)
}

func findMachine(t testing.TB, l *lab.Lab, name string) machine {
	t.Helper()
	m, err := l.Machine(name)
	must(t, err)
	return machine{m, t}
}

// startOwnLab starts a lab that ends with the test.
func startOwnLab(t *testing.T, name string, machines int) *lab.Lab {
	var own labtest.Shared
	t.Cleanup(func() {
		if own.Lab != nil {
			must(t, own.Lab.Down(context.Background()))
		}
	})
	own.Require(t, commandTimeout, func(ctx context.Context) error { return startLab(ctx, &own, name, machines) })
	return own.Lab
}

func must(t testing.TB, err error) {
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

// mustFail runs a script that must fail with the given text in its output.
func (m machine) mustFail(script, want string) {
	m.t.Helper()
	if out := m.shell("if (" + script + ") 2>&1; then exit 1; fi"); !strings.Contains(out, want) {
		m.t.Errorf("on %s: %s printed:\n%s\nwant %q", m.Name, script, out, want)
	} else {
		m.t.Logf("%s\n%s", script, out)
	}
}

// runDocumented runs a page's code block from the line that starts with prefix.
func (m machine) runDocumented(page, prefix string) string {
	m.t.Helper()
	block, err := testenv.CodeBlockFrom("../../docs/"+page, prefix)
	must(m.t, err)
	out := m.shell("RELEASE=" + releaseURL + "\n" + strings.NewReplacer(
		"10.0.0.5", m.LocalAddress(), "https://github.com/mesh-control/mesh.git", "http://git/mesh.git",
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
	m.addRepository("e2e/release/testdata/hello")
	m.shell("mesh deploy hello --yes")
	m.checkApplicationResponds()
}

// addRepository pushes a directory of the checkout to the lab's git host, and has the machine's mesh watch it.
func (m machine) addRepository(dir string) {
	m.t.Helper()
	git := labMachine(m.t, "git")
	url := "http://" + git.Address + "/" + m.Name + ".git"
	// The lab has no Go proxy, so the real machine vendors the dependencies.
	const prepare = `cp -r "../../$0" "$1"; cd "$1"; [ ! -e go.mod ] || go mod vendor`
	must(m.t, run(exec.CommandContext(m.t.Context(), "sh", "-ec", prepare, dir, git.Path("/srv/"+m.Name))))
	git.shell(`cd "/srv/$2"; git init -q --initial-branch=main
git add -A; git commit -qm 'Add the application'; git push -qu "$1" main`, url, m.Name)
	m.shell(`mesh repo add "$1"`, url)
}

func (m machine) checkApplicationResponds() {
	m.t.Helper()
	m.checkPage("hello")
}

func (m machine) checkPage(want string) {
	m.t.Helper()
	if got := m.shell(`curl -fsS --max-time 60 "http://$1:8080/"`, m.Address); got != want {
		m.t.Errorf("the application's page = %q, want %q", got, want)
	}
}

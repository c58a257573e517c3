package bare

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/lab"
	"github.com/mesh-control/mesh/internal/lab/labtest"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/schema"
)

// waitTimeout limits each wait. It allows for slow machines.
const waitTimeout = 3 * time.Minute

// Paths on the machine, as in docs/getting-started/install.md.
const (
	carriedDir   = "/srv/carried"
	installation = "/srv/mesh"
)

// hiddenPaths lists the programs that the simulated air-gapped machine must not have. They are covered with
// bind mounts instead of deleted, so that a test can make them available again.
var hiddenPaths = []string{
	"/usr/lib/postgresql", "/usr/lib/rabbitmq", "/usr/lib/erlang", "/usr/lib/git-core", "/usr/bin/git", "/usr/bin/busybox",
}

func TestMain(m *testing.M) { shared.Main(m) }

// labVariable is an environment variable that names a lab to reuse and leave running, for repeating a test
// quickly.
const labVariable = "MESH_TEST_BARE"

// shared is the state that all tests in this package share: the lab, its machine, and how long installing
// Mesh took.
var shared struct {
	labtest.Shared
	m1   *lab.Machine
	took time.Duration
}

// machine is one test's handle to the shared machine.
type machine struct {
	*testing.T
	m1 *lab.Machine
}

func sharedMachine(t *testing.T) machine {
	t.Helper()
	shared.Require(t, 25*time.Minute, setUpLab)
	return machine{t, shared.m1}
}

func setUpLab(ctx context.Context) (err error) {
	shared.KeepRunning = os.Getenv(labVariable) != ""
	name := cmp.Or(os.Getenv(labVariable), fmt.Sprintf("bare-%d", os.Getpid()))
	if shared.Lab, err = lab.Open(name); err == nil {
		shared.m1, err = shared.Lab.Machine("m1")
		return err
	}
	tempDir, err := os.MkdirTemp("/var/tmp", "carried-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(tempDir)
	programs := filepath.Join(tempDir, "programs")
	if err := buildCarriedDirectory(ctx, filepath.Join(tempDir, "mesh"), programs); err != nil {
		return err
	}
	shared.Lab, err = lab.Up(ctx, lab.Config{
		Name: name, Machines: 1, Programs: programs, Checkout: "../..", Owned: !shared.KeepRunning, Out: &shared.Output,
	})
	if err != nil {
		return err
	}
	if shared.m1, err = shared.Lab.Machine("m1"); err != nil {
		return err
	}
	if err := runCommand(exec.CommandContext(ctx, "cp", "-r", filepath.Join(tempDir, "mesh"), shared.m1.Path(carriedDir))); err != nil {
		return err
	}
	if err := shared.Lab.CutOutside(ctx); err != nil {
		return err
	}
	if err := errors.Join(hidePrograms(ctx, shared.m1), shareGoCache(ctx, shared.m1)); err != nil {
		return err
	}
	command, err := testenv.CodeBlockFrom("../../docs/getting-started/install.md", carriedDir+"/mesh-genesis install")
	if err != nil {
		return err
	}
	start := time.Now()
	install := shared.m1.Command(ctx, "sh", "-ec", strings.ReplaceAll(command, "10.0.0.5", shared.m1.Address))
	install.Stdout, install.Stderr = &shared.Output, &shared.Output
	err = install.Run()
	shared.took = time.Since(start)
	return err
}

// buildCarriedDirectory compiles the Mesh binaries into binDir, then runs scripts/carried to write the
// offline installation files to dir.
func buildCarriedDirectory(ctx context.Context, dir, binDir string) error {
	err := testenv.InstallPrograms(binDir,
		"../../cmd/mesh", "../../cmd/mesh-host", "../../cmd/mesh-registry", "../../cmd/mesh-genesis", "../../cmd/mesh-carried", "../../cmd/mesh-lab")
	if err != nil {
		return err
	}
	return runCommand(exec.CommandContext(ctx, "../../scripts/carried", dir, binDir, "go"))
}

// shareGoCache gives the lab machine the real machine's Go build cache, so that it compiles the control plane
// faster. Under make soak it does nothing.
func shareGoCache(ctx context.Context, m *lab.Machine) error {
	if testenv.Scale(false, true) {
		return nil
	}
	return testenv.ShareGoCache(ctx, "n1", func(args ...string) *exec.Cmd { return m.Command(ctx, "docker", args...) })
}

// hidePrograms mounts over the Go toolchain and every path in hiddenPaths, so that those programs appear not
// to be installed on the machine.
func hidePrograms(ctx context.Context, m *lab.Machine) error {
	compiler, err := exec.LookPath("go")
	if err != nil {
		return err
	}
	hide := `set -e; mkdir -p /run/hidden; for at in "$@"; do
		if [ -d "$at" ]; then mount --bind /run/hidden "$at"; elif [ -e "$at" ]; then mount --bind /dev/null "$at"; fi; done`
	return runCommand(m.Command(ctx, "sh", append([]string{"-c", hide, "hide", filepath.Dir(compiler)}, hiddenPaths...)...))
}

// unhidePrograms undoes hidePrograms.
func unhidePrograms(ctx context.Context, m *lab.Machine) error {
	return runCommand(m.Command(ctx, "sh", "-c",
		`for at in $(awk '$4 ~ /hidden/ || $5 ~ /^\/(usr|bin)\// && $4 == "/null" { print $5 }' /proc/self/mountinfo); do umount "$at" || exit 1; done`))
}

func runCommand(cmd *exec.Cmd) error {
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%w: %s", err, out)
	}
	return nil
}

// runGenesis runs the mesh-genesis binary from carriedDir on the machine.
func (m machine) runGenesis(args ...string) (string, error) {
	out, err := m.m1.Command(m.Context(), carriedDir+"/mesh-genesis", append(args, "--dir", installation)...).CombinedOutput()
	return string(out), err
}

// runMesh runs the mesh CLI on the machine, and fails the test on error.
func (m machine) runMesh(args ...string) string {
	m.Helper()
	cmd := m.m1.Command(m.Context(), "mesh", args...)
	var stdout, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	if err := cmd.Run(); err != nil {
		m.Fatalf("mesh %s: %v\n%s%s", strings.Join(args, " "), err, &stdout, &stderr)
	}
	return stdout.String()
}

// readJSON decodes a file in the installation directory.
func (m machine) readJSON(into any, elements ...string) {
	m.Helper()
	text, err := os.ReadFile(m.m1.Path(filepath.Join(append([]string{installation}, elements...)...)))
	if err == nil {
		err = json.Unmarshal(text, into)
	}
	if err != nil {
		m.Fatal(err)
	}
}

// installerBuildResult returns the installer's build result for a module.
func (m machine) installerBuildResult(module string) schema.Result {
	m.Helper()
	var result schema.Result
	m.readJSON(&result, "genesis", "results", module+".json")
	return result
}

type journalEntry struct {
	Phase, Error, Module, Manifest string
	Begun                          bool
}

func (m machine) readJournal() []journalEntry {
	m.Helper()
	file, err := os.Open(m.m1.Path(installation + "/genesis/journal.jsonl"))
	if err != nil {
		m.Fatal(err)
	}
	defer file.Close()
	var entries []journalEntry
	for decoder := json.NewDecoder(file); ; {
		var e journalEntry
		if err := decoder.Decode(&e); err == io.EOF {
			return entries
		} else if err != nil {
			m.Fatal(err)
		}
		entries = append(entries, e)
	}
}

func (m machine) waitFor(description string, condition func() bool) {
	m.Helper()
	testenv.Eventually(m, waitTimeout, description, condition)
}

// commitAndBuildDockerfileModule commits a new module and builds it. Its Dockerfile uses a feature that
// requires BuildKit.
func (m machine) commitAndBuildDockerfileModule(name string) {
	m.Helper()
	git, err := shared.Lab.Machine("git")
	if err != nil {
		m.Fatal(err)
	}
	const script = `cd "$(mktemp -d)" && git init -q --initial-branch=main
printf 'FROM local.mesh/busybox:1\nRUN --mount=type=cache,target=/cache touch /cache/%s\n' "$0" >Dockerfile
printf '{"name": "%s", "artifacts": {"app": {"kind": "image", "dockerfile": "Dockerfile"}},
  "resources": [{"id": "app", "type": "container", "artifact": "app"}]}' "$0" >module.json
git add -A && git commit -qm "Add a Dockerfile" && git push -qf "http://git/$0.git" HEAD:main`
	if err := runCommand(git.Command(m.Context(), "sh", "-ec", script, name)); err != nil {
		m.Fatal(err)
	}
	m.runMesh("repo", "add", "http://git/"+name+".git")
	m.waitFor("the catalogue sees "+name, func() bool { return strings.Contains(m.runMesh("behind"), name) })
	m.runMesh("build", name)
}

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
	"github.com/mesh-control/mesh/internal/testenv"
	"github.com/mesh-control/mesh/schema"
)

// patience bounds whatever a slow machine may take.
const patience = 3 * time.Minute

// Where things are on the machine, as docs/install.md has them.
const (
	carriedTo    = "/srv/carried"
	installation = "/srv/mesh"
)

// hidden is what a bare machine does not have. It is hidden and not removed, so that it can be given
// back.
var hidden = []string{
	"/usr/lib/postgresql", "/usr/lib/rabbitmq", "/usr/lib/erlang", "/usr/lib/git-core", "/usr/bin/git", "/usr/bin/busybox",
}

func TestMain(m *testing.M) { raised.Main(m) }

// kept names a lab that outlives the tests, and is used as it is when it is there: to try one test
// again and again.
const kept = "MESH_TEST_BARE"

// raised is the lab of this test binary with its one machine, and how long the installation there took.
var raised struct {
	labtest.Shared
	m1   *lab.Machine
	took time.Duration
}

// machine is the one as a test uses it.
type machine struct {
	*testing.T
	m1 *lab.Machine
}

func theMachine(t *testing.T) machine {
	t.Helper()
	raised.Need(t, 25*time.Minute, raise)
	return machine{t, raised.m1}
}

func raise(ctx context.Context) (err error) {
	raised.Kept = os.Getenv(kept) != ""
	name := cmp.Or(os.Getenv(kept), fmt.Sprintf("bare-%d", os.Getpid()))
	if raised.Lab, err = lab.Open(name); err == nil {
		raised.m1, err = raised.Lab.Machine("m1")
		return err
	}
	made, err := os.MkdirTemp("/var/tmp", "carried-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(made)
	programs := filepath.Join(made, "programs")
	if err := carry(ctx, filepath.Join(made, "mesh"), programs); err != nil {
		return err
	}
	raised.Lab, err = lab.Up(ctx, lab.Config{
		Name: name, Machines: 1, Programs: programs, Checkout: "../..", Owned: !raised.Kept, Out: &raised.Said,
	})
	if err != nil {
		return err
	}
	if raised.m1, err = raised.Lab.Machine("m1"); err != nil {
		return err
	}
	if err := run(exec.CommandContext(ctx, "cp", "-r", filepath.Join(made, "mesh"), raised.m1.Path(carriedTo))); err != nil {
		return err
	}
	if err := raised.Lab.CutOutside(ctx); err != nil {
		return err
	}
	if err := errors.Join(bare(ctx, raised.m1), shareGoCache(ctx, raised.m1)); err != nil {
		return err
	}
	typed, err := testenv.Typed("../../docs/install.md", carriedTo+"/mesh-genesis install")
	if err != nil {
		return err
	}
	began := time.Now()
	install := raised.m1.Command(ctx, "sh", "-ec", strings.ReplaceAll(typed, "10.0.0.5", raised.m1.Address))
	install.Stdout, install.Stderr = &raised.Said, &raised.Said
	err = install.Run()
	raised.took = time.Since(began)
	return err
}

// carry compiles the programs that it and the lab take, and has make carried's script write to a directory.
func carry(ctx context.Context, dir, programs string) error {
	err := testenv.InstallPrograms(programs,
		"../../cmd/mesh", "../../cmd/mesh-host", "../../cmd/mesh-registry", "../../cmd/mesh-genesis", "../../cmd/mesh-carried", "../../cmd/mesh-lab")
	if err != nil {
		return err
	}
	return run(exec.CommandContext(ctx, "../../scripts/carried", dir, programs, "go"))
}

// shareGoCache spares the machine a cold compilation of the control plane, except in make soak.
func shareGoCache(ctx context.Context, m *lab.Machine) error {
	if testenv.Scale(false, true) {
		return nil
	}
	return testenv.ShareGoCache(ctx, "n1", func(args ...string) *exec.Cmd { return m.Command(ctx, "docker", args...) })
}

// bare hides from the machine what it is not to have.
func bare(ctx context.Context, m *lab.Machine) error {
	compiler, err := exec.LookPath("go")
	if err != nil {
		return err
	}
	hide := `set -e; mkdir -p /run/hidden; for at in "$@"; do if [ -d "$at" ]; then mount --bind /run/hidden "$at"; elif [ -e "$at" ]; then mount --bind /dev/null "$at"; fi; done`
	return run(m.Command(ctx, "sh", append([]string{"-c", hide, "hide", filepath.Dir(compiler)}, hidden...)...))
}

// furnished gives the machine back what was hidden.
func furnished(ctx context.Context, m *lab.Machine) error {
	return run(m.Command(ctx, "sh", "-c", `for at in $(awk '$4 ~ /hidden/ || $5 ~ /^\/(usr|bin)\// && $4 == "/null" { print $5 }' /proc/self/mountinfo); do umount "$at" || exit 1; done`))
}

func run(cmd *exec.Cmd) error {
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%w: %s", err, out)
	}
	return nil
}

// genesis runs the installer on the machine, as it was carried there.
func (m machine) genesis(args ...string) (string, error) {
	out, err := m.m1.Command(m.Context(), carriedTo+"/mesh-genesis", append(args, "--dir", installation)...).CombinedOutput()
	return string(out), err
}

// mesh runs an operator's command on the machine, which has to succeed.
func (m machine) mesh(args ...string) string {
	m.Helper()
	cmd := m.m1.Command(m.Context(), "mesh", args...)
	var stdout, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	if err := cmd.Run(); err != nil {
		m.Fatalf("mesh %s: %v\n%s%s", strings.Join(args, " "), err, &stdout, &stderr)
	}
	return stdout.String()
}

// read reads a JSON file of the installation.
func (m machine) read(into any, elements ...string) {
	m.Helper()
	text, err := os.ReadFile(m.m1.Path(filepath.Join(append([]string{installation}, elements...)...)))
	if err == nil {
		err = json.Unmarshal(text, into)
	}
	if err != nil {
		m.Fatal(err)
	}
}

// arrived is a module with what the init builder made of it.
func (m machine) arrived(module string) schema.Result {
	m.Helper()
	var result schema.Result
	m.read(&result, "genesis", "results", module+".json")
	return result
}

// entry is one of the installer's journal.
type entry struct {
	Phase, Error, Module, Manifest string
	Begun                          bool
}

func (m machine) journal() []entry {
	m.Helper()
	file, err := os.Open(m.m1.Path(installation + "/genesis/journal.jsonl"))
	if err != nil {
		m.Fatal(err)
	}
	defer file.Close()
	var entries []entry
	for decoder := json.NewDecoder(file); ; {
		var e entry
		if err := decoder.Decode(&e); err == io.EOF {
			return entries
		} else if err != nil {
			m.Fatal(err)
		}
		entries = append(entries, e)
	}
}

// until waits for a condition.
func (m machine) until(what string, condition func() bool) {
	m.Helper()
	testenv.Eventually(m, patience, what, condition)
}

// buildDockerfile commits a new module whose Dockerfile only BuildKit accepts, and builds it.
func (m machine) buildDockerfile(name string) {
	m.Helper()
	git, err := raised.Lab.Machine("git")
	if err != nil {
		m.Fatal(err)
	}
	const script = `cd "$(mktemp -d)" && git init -q --initial-branch=main
printf 'FROM local.mesh/busybox:1\nRUN --mount=type=cache,target=/cache touch /cache/%s\n' "$0" >Dockerfile
printf '{"name": "%s", "artifacts": {"app": {"kind": "image", "dockerfile": "Dockerfile"}},
  "resources": [{"id": "app", "type": "container", "artifact": "app"}]}' "$0" >module.json
git add -A && git commit -qm "Add a Dockerfile" && git push -qf "http://git/$0.git" HEAD:main`
	if err := run(git.Command(m.Context(), "sh", "-ec", script, name)); err != nil {
		m.Fatal(err)
	}
	m.mesh("repo", "add", "http://git/"+name+".git")
	m.until("the catalogue sees "+name, func() bool { return strings.Contains(m.mesh("behind"), name) })
	m.mesh("build", name)
}

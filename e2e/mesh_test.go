package e2e

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/mesh-control/mesh/genesis"
	"github.com/mesh-control/mesh/internal/lock"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

// waitTimeout limits each wait. It allows for slow machines.
const waitTimeout = 4 * time.Minute

// node is the name of the mesh's first node.
const node = "e1"

func TestMain(m *testing.M) { testenv.Run(uninstallRunner{m}) }

// uninstallRunner uninstalls the shared mesh after the tests.
type uninstallRunner struct{ *testing.M }

func (u uninstallRunner) Run() int {
	code := u.M.Run()
	if shared.dir != "" {
		var out bytes.Buffer
		if err := genesis.Uninstall(context.Background(), shared.dir, &out); err != nil {
			fmt.Fprintf(os.Stderr, "uninstall: %v\n%s", err, &out)
			code = max(code, 1)
		}
		if err := os.RemoveAll(shared.dir); err != nil {
			fmt.Fprintln(os.Stderr, err)
			code = max(code, 1)
		}
	}
	return code
}

// shared is the mesh that all tests in this binary use. Each test must use unique repository and module
// names.
var shared struct {
	once     sync.Once
	err      error
	dir, bin string    // installation and program directories
	lock     io.Closer // referenced here so that garbage collection does not release the lock
	engine   string
	output   bytes.Buffer

	address, gitURL, repositories string
}

// testMesh is one test's handle to the shared mesh.
type testMesh struct{ t testing.TB }

func sharedMesh(t testing.TB) testMesh {
	t.Helper()
	engine := testenv.Engine(t) // skips under -short
	if _, err := net.InterfaceByName("docker0"); err != nil {
		t.Skip("the engine has no docker0 bridge")
	}
	shared.once.Do(func() { shared.err = installMesh(engine) })
	if shared.err != nil {
		t.Fatalf("install mesh: %v\n%s", shared.err, &shared.output)
	}
	return testMesh{t}
}

// runLockFile names a file in the installation directory that stays locked while the tests run, so that other
// test runs do not uninstall the mesh as abandoned.
const runLockFile = "under-test"

// uninstallAbandonedMeshes removes meshes left behind by killed test runs. Their mesh-host processes are
// still running, and would recreate old containers as soon as a container engine starts at the same address.
func uninstallAbandonedMeshes() {
	marks, _ := filepath.Glob("/var/tmp/e2e*/" + runLockFile)
	for _, mark := range marks {
		dir := filepath.Dir(mark)
		lockFile, err := lock.Exclusive(mark)
		if err != nil {
			continue // the test run that installed this mesh is still active
		}
		if err := genesis.Uninstall(context.Background(), dir, &shared.output); err != nil {
			fmt.Fprintf(&shared.output, "uninstall abandoned mesh in %s: %v\n", dir, err)
		}
		_ = lockFile.Close()
		_ = os.RemoveAll(dir)
	}
}

// installMesh installs a mesh in a directory that the postgres user can access.
func installMesh(engine string) error {
	uninstallAbandonedMeshes()
	var err error
	if shared.dir, err = os.MkdirTemp("/var/tmp", "e2e"); err != nil {
		return err
	}
	if shared.lock, err = lock.Exclusive(filepath.Join(shared.dir, runLockFile)); err != nil {
		return err
	}
	if err := os.Chmod(shared.dir, 0o711); err != nil {
		return err
	}
	shared.engine, shared.bin = engine, filepath.Join(shared.dir, "bin")
	// The mesh builds the other programs itself.
	if err := testenv.InstallPrograms(shared.bin, "../cmd/mesh", "../cmd/mesh-genesis", "../cmd/mesh-host", "../cmd/mesh-registry"); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), 25*time.Minute)
	defer cancel()
	images, err := filepath.Abs("../.cache/carried") // image cache shared with the genesis tests
	if err != nil {
		return err
	}
	in := &genesis.Installer{
		Dir: shared.dir, Mesh: "e2e", Node: node, Engine: engine, Source: "..", Programs: shared.bin, Carried: images, Port: firstPort, Out: &shared.output,
		Offline: true,
	}
	if err := in.Install(ctx); err != nil {
		return err
	}
	docker := func(args ...string) *exec.Cmd {
		return exec.Command("docker", append([]string{"--host", engine}, args...)...)
	}
	if err := testenv.ShareGoCache(ctx, node, docker); err != nil {
		return err
	}
	text, err := os.ReadFile(filepath.Join(shared.dir, "addresses.sh"))
	if err != nil {
		return err
	}
	for line := range strings.Lines(string(text)) {
		name, value, _ := strings.Cut(strings.TrimSpace(line), "=")
		value = strings.Trim(value, "'")
		switch name {
		case "address":
			shared.address = value
		case "git_url":
			shared.gitURL = value
		case "repositories":
			shared.repositories = value
		}
	}
	if err := turnOffSoak(ctx); err != nil {
		return err
	}
	return commitPostgresPort(ctx)
}

// turnOffSoak saves ten seconds for each release. The tests of the soak set it in module.json.
func turnOffSoak(ctx context.Context) error {
	cmd := exec.CommandContext(ctx, "sh", "-ec", `mesh assign controller --node "$0" --set soak=0s; mesh push "$0" --whole -y`, node)
	cmd.Env = commandEnvironment()
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("turn off the soak: %w\n%s", err, out)
	}
	return nil
}

// commandEnvironment returns the environment for commands that the tests run.
func commandEnvironment() []string {
	return []string{
		"PATH=" + shared.bin + ":" + os.Getenv("PATH"), "HOME=" + shared.dir, "LANG=C.UTF-8", "NO_COLOR=1",
		"MESH_CONTEXT=" + filepath.Join(shared.dir, "operator.json"), "DOCKER_HOST=" + shared.engine,
		"GIT_CONFIG_NOSYSTEM=1", "GIT_CONFIG_GLOBAL=/dev/null",
		"GIT_AUTHOR_NAME=Author", "GIT_AUTHOR_EMAIL=author@example.org",
		"GIT_COMMITTER_NAME=Author", "GIT_COMMITTER_EMAIL=author@example.org",
	}
}

// mustRun runs a program and returns its output. It fails the test on error.
func (l testMesh) mustRun(name string, args ...string) string {
	l.t.Helper()
	out, err := l.tryRun(name, args...)
	if err != nil {
		l.t.Fatalf("%s %s: %v\n%s", name, strings.Join(args, " "), err, out)
	}
	return out
}

func (l testMesh) tryRun(name string, args ...string) (string, error) {
	cmd := exec.CommandContext(l.t.Context(), name, args...)
	built := filepath.Join(shared.bin, name)
	if _, err := os.Stat(built); err == nil {
		cmd.Path, cmd.Err = built, nil
	}
	cmd.Env = commandEnvironment()
	var stdout, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	if err := cmd.Run(); err != nil {
		return stdout.String(), fmt.Errorf("%w: %s", err, &stderr)
	}
	return strings.TrimSpace(stdout.String()), nil
}

func (l testMesh) waitFor(description string, condition func() bool) {
	l.t.Helper()
	testenv.Eventually(l.t, waitTimeout, description, condition)
}

// container is a subset of the output of docker inspect.
type container struct {
	ID     string
	Config struct {
		Image  string
		Env    []string
		Cmd    []string
		Labels map[string]string
	}
	Args   []string
	Mounts []struct{ Source, Destination string }
	State  struct{ Pid int }
}

// listContainers returns a module's containers, including stopped ones.
func (l testMesh) listContainers(module string) []container {
	l.t.Helper()
	inspected := "[]"
	l.waitFor("the containers of "+module+" can be inspected", func() bool {
		ids := strings.Fields(l.mustRun("docker", "ps", "-aq", "--no-trunc", "--filter", "label=mesh.node="+node, "--filter", "label=mesh.module="+module))
		if len(ids) == 0 {
			return true
		}
		out, err := l.tryRun("docker", append([]string{"inspect"}, ids...)...)
		if err != nil { // the host may have replaced a container since it was listed
			l.t.Log(err)
			return false
		}
		inspected = out
		return true
	})
	var found []container
	if err := json.Unmarshal([]byte(inspected), &found); err != nil {
		l.t.Fatal(err)
	}
	return found
}

// runScript runs testdata/NAME.txtar against the mesh, with these additional commands:
//
//	repository NAME       create a served repository, with a clone in $WORK/NAME and its URL in $NAME
//	commit NAME MESSAGE   commit and push the clone, and set $COMMIT
//	eventually COMMAND…   retry until the command succeeds
//	code N COMMAND…       require exit code N
//	keep NAME             store the last command's trimmed output in $NAME
func (l testMesh) runScript(name string) {
	l.t.Helper()
	testscript.Run(l.t.(*testing.T), testscript.Params{
		Files: []string{filepath.Join("testdata", name+".txtar")}, RequireExplicitExec: true, RequireUniqueNames: true,
		Setup: func(env *testscript.Env) error {
			env.Vars = append(env.Vars, commandEnvironment()...)
			env.Setenv("NODE", node)
			env.Setenv("ADDRESS", shared.address)
			env.Setenv("ROOT", filepath.Join(shared.dir, "node"))
			return nil
		},
		Cmds: map[string]func(*testscript.TestScript, bool, []string){
			"repository": scriptCreateRepository, "commit": scriptCommit, "eventually": scriptEventually, "code": testenv.ScriptCode,
			"keep": func(ts *testscript.TestScript, _ bool, args []string) {
				if len(args) != 1 {
					ts.Fatalf("usage: keep NAME")
				}
				ts.Setenv(args[0], strings.TrimSpace(ts.ReadFile("stdout")))
			},
		},
	})
}

func scriptCreateRepository(ts *testscript.TestScript, _ bool, args []string) {
	if len(args) != 1 {
		ts.Fatalf("usage: repository NAME")
	}
	bare, clone := filepath.Join(shared.repositories, args[0]+".git"), ts.MkAbs(args[0])
	ts.Check(ts.Exec("git", "init", "-q", "--bare", "--initial-branch=main", bare))
	ts.Check(ts.Exec("git", "init", "-q", "--initial-branch=main", clone))
	ts.Check(ts.Exec("git", "-C", clone, "remote", "add", "origin", bare))
	ts.Setenv(args[0], shared.gitURL+"/"+args[0]+".git")
}

func scriptCommit(ts *testscript.TestScript, _ bool, args []string) {
	if len(args) != 2 {
		ts.Fatalf("usage: commit NAME MESSAGE")
	}
	clone := ts.MkAbs(args[0])
	ts.Check(ts.Exec("git", "-C", clone, "add", "--all"))
	ts.Check(ts.Exec("git", "-C", clone, "commit", "-q", "--allow-empty", "-m", args[1]))
	ts.Check(ts.Exec("git", "-C", clone, "push", "-q", "origin", "HEAD:main"))
	ts.Check(ts.Exec("git", "-C", clone, "rev-parse", "HEAD"))
	ts.Setenv("COMMIT", strings.TrimSpace(ts.ReadFile("stdout")))
}

func scriptEventually(ts *testscript.TestScript, neg bool, args []string) {
	if len(args) == 0 {
		ts.Fatalf("usage: eventually COMMAND…")
	}
	var err error
	if !testenv.Poll(waitTimeout, func() bool { err = ts.Exec(args[0], args[1:]...); return (err == nil) != neg }) {
		ts.Fatalf("timed out after %s: %v", waitTimeout, err)
	}
}

func (l testMesh) listAssignments() []api.Assignment {
	l.t.Helper()
	operator, err := apiclient.ReadContext(filepath.Join(shared.dir, "operator.json"))
	if err != nil {
		l.t.Fatal(err)
	}
	client := apiclient.New(operator)
	defer client.Close()
	assigned, err := api.AssignmentList.Do(l.t.Context(), client, api.None{})
	if err != nil {
		l.t.Fatal(err)
	}
	return assigned.Assignments
}

// settingFlags returns the --set flags that reproduce a module's current settings.
func (l testMesh) settingFlags(module string) []string {
	l.t.Helper()
	var flags []string
	for _, a := range l.listAssignments() {
		for name, value := range a.Settings {
			if a.Module == module && a.Node == node {
				flags = append(flags, "--set", name+"="+value)
			}
		}
	}
	return flags
}

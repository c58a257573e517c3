package lab

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/lab"
	"github.com/mesh-control/mesh/internal/lab/labtest"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
)

// waitTimeout limits each wait. It allows for slow machines.
const waitTimeout = 4 * time.Minute

func TestMain(m *testing.M) { shared.Main(m) }

// shared holds this test binary's lab.
var shared struct {
	labtest.Shared
	modules     sync.Once     // commits and builds the test modules
	clockOffset time.Duration // how far the lab's clocks have been advanced
}

// fleet is one test's handle to the shared lab.
type fleet struct {
	testing.TB
	lab             *lab.Lab
	m1, m2, m3, git *lab.Machine
	operator        *lab.Machine // where the CLI runs
}

func sharedFleet(t testing.TB) fleet {
	t.Helper()
	shared.Require(t, 25*time.Minute, setUpLab)
	f := newFleet(t, shared.Lab)
	shared.modules.Do(func() {
		f.commitModules(nil)
		f.runMesh("build", "page", "slow", "asker", "twin")
	})
	return f
}

func newFleet(t testing.TB, l *lab.Lab) fleet {
	t.Helper()
	f := fleet{TB: t, lab: l}
	f.m1, f.m2, f.m3, f.git = f.machine("m1"), f.machine("m2"), f.machine("m3"), f.machine("git")
	f.operator = f.m1
	return f
}

func setUpLab(ctx context.Context) (err error) {
	if name := os.Getenv("MESH_TEST_LAB"); name != "" {
		shared.KeepRunning = true
		if shared.Lab, err = lab.Open(name); err != nil {
			return err
		}
		if off := shared.Lab.Machines()[0].Status(ctx).Clock; off != "" {
			shared.clockOffset, err = time.ParseDuration(off)
		}
		return err
	}
	name := fmt.Sprintf("test-%d", os.Getpid())
	shared.Lab, err = lab.Up(ctx, lab.Config{Name: name, Machines: 3, Checkout: "../..", Owned: true, Out: &shared.Output})
	if err != nil {
		return err
	}
	if err := shared.Lab.InstallMesh(ctx); err != nil {
		return err
	}
	// This saves ten seconds for each release. The tests of the soak set it in module.json.
	const turnOffSoak = "mesh assign controller --node m1 --set soak=0s; mesh push m1 --whole -y"
	m1, err := shared.Lab.Machine("m1")
	if err != nil {
		return err
	}
	if out, err := m1.Command(ctx, "sh", "-ec", turnOffSoak).CombinedOutput(); err != nil {
		return fmt.Errorf("turn off the soak: %w\n%s", err, out)
	}
	return nil
}

// startOwnLab starts a lab without a mesh, and removes it after the test.
func startOwnLab(t *testing.T, name string, machines int) *lab.Lab {
	labtest.SkipIfUnavailable(t)
	f := fleet{TB: t}
	l, err := lab.Up(t.Context(), lab.Config{Name: fmt.Sprintf("%s-%d", name, os.Getpid()), Machines: machines, Checkout: "../..", Owned: true, Out: t.Output()})
	if l != nil {
		t.Cleanup(func() { f.must(l.Down(context.Background())) })
	}
	f.must(err)
	return l
}

func (f fleet) machine(name string) *lab.Machine {
	f.Helper()
	m, err := f.lab.Machine(name)
	f.must(err)
	return m
}

func (f fleet) must(err error) {
	f.Helper()
	if err != nil {
		f.Fatal(err)
	}
}

// tryRun runs a program on a machine. It returns the standard output even on failure.
func (f fleet) tryRun(m *lab.Machine, program string, args ...string) (string, error) {
	cmd := m.Command(context.WithoutCancel(f.Context()), program, args...)
	var stdout, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	if err := cmd.Run(); err != nil {
		return stdout.String(), fmt.Errorf("%s: %s %s: %w: %s", m.Name, program, strings.Join(args, " "), err, &stderr)
	}
	return strings.TrimSpace(stdout.String()), nil
}

// mustRun runs a program on a machine, and fails the test on error.
func (f fleet) mustRun(m *lab.Machine, program string, args ...string) string {
	f.Helper()
	out, err := f.tryRun(m, program, args...)
	if err != nil {
		f.Fatalf("%v\n%s", err, out)
	}
	return out
}

// runMesh runs the mesh CLI, and fails the test on error.
func (f fleet) runMesh(args ...string) string {
	f.Helper()
	return f.mustRun(f.operator, "mesh", args...)
}

// runMeshJSON runs the mesh CLI and decodes its JSON output.
func (f fleet) runMeshJSON(into any, args ...string) {
	f.Helper()
	f.must(testenv.DecodeJSON(f.runMesh(append(args, "-o", "json")...), into))
}

func (f fleet) getNode(name string) api.Node {
	f.Helper()
	var shown api.NodeShowOut
	f.runMeshJSON(&shown, "node", "show", name)
	return shown.Node
}

func (f fleet) waitFor(description string, condition func() bool) {
	f.Helper()
	testenv.Eventually(f, waitTimeout, description, condition, func() string { return fmt.Sprint(f.tryRun(f.operator, "mesh", "node", "ls")) })
}

// waitAllApplied waits until every node is reporting and has applied its last push. It also accepts the state
// "behind", because another test may have built a newer version without pushing it.
func (f fleet) waitAllApplied() {
	f.Helper()
	f.waitFor("every node has applied its last push", func() bool {
		for _, name := range []string{"m1", "m2", "m3"} {
			if n := f.getNode(name); (n.State != api.NodeApplied && n.State != api.NodeBehind) || n.Applied != n.Pushed {
				return false
			}
		}
		return true
	})
}

// waitNewReports waits until the controller has received another report from every node. After a short outage,
// waitAllApplied is not enough: it accepts reports up to [api.SilentAfter] old, but a release already treats a node as
// unreachable after [api.UnreachableAfter].
func (f fleet) waitNewReports() {
	f.Helper()
	before := map[string]time.Time{}
	for _, name := range []string{"m1", "m2", "m3"} {
		before[name] = f.getNode(name).LastReport
	}
	for name, last := range before {
		f.waitFor(name+" reports again", func() bool { return f.getNode(name).LastReport.After(last) })
	}
}

// commitModules commits testdata/fleet to the lab's Git server, and waits until the catalogue has read the
// commit. The overrides map replaces the contents of individual files, by path.
func (f fleet) commitModules(overrides map[string]string) {
	f.Helper()
	f.addRepository("fleet", overrides)
}

// addRepository pushes a directory of testdata, with the overrides, to the lab's Git server as the repository of the
// same name. It adds that repository to the mesh, and waits until the catalogue has read the commit.
func (f fleet) addRepository(dir string, overrides map[string]string) {
	f.Helper()
	work, url := f.TempDir(), "http://"+f.git.Address+"/"+dir+".git"
	git := func(args ...string) string { return f.runGit(work, args...) }
	f.must(os.CopyFS(work, os.DirFS("testdata/"+dir)))
	for name, text := range overrides {
		f.must(os.WriteFile(filepath.Join(work, name), []byte(text), 0o644))
	}
	git("init", "-q")
	git("add", "--all")
	git("commit", "-q", "-m", "Modules for "+f.Name())
	git("push", "-q", "--force", url, "HEAD:main")
	f.runMesh("repo", "add", url)
	commit := git("rev-parse", "HEAD")
	f.waitFor("the catalogue reads the commit", func() bool { _, err := f.tryRun(f.operator, "mesh", "trace", commit); return err == nil })
}

// runGit runs git in a working directory outside the lab.
func (f fleet) runGit(work string, args ...string) string {
	f.Helper()
	cmd := exec.Command("git", args...)
	cmd.Dir = work
	cmd.Env = []string{
		"PATH=" + os.Getenv("PATH"), "HOME=" + work, "GIT_CONFIG_NOSYSTEM=1", "GIT_AUTHOR_NAME=Author", "GIT_AUTHOR_EMAIL=author@example.org",
		"GIT_COMMITTER_NAME=Author", "GIT_COMMITTER_EMAIL=author@example.org",
	}
	out, err := cmd.CombinedOutput()
	if err != nil {
		f.Fatalf("git %s: %v: %s", args[0], err, out)
	}
	return strings.TrimSpace(string(out))
}

// commitNewBeatMessage commits a unique message for the test module "beat" to print, and returns the message.
func (f fleet) commitNewBeatMessage() string {
	f.Helper()
	word := "committed at " + time.Now().UTC().Format(time.RFC3339Nano)
	f.commitModules(map[string]string{"beat/word.go": fmt.Sprintf("package main\n\nconst word = %q\n", word)})
	return word
}

// listBuilds returns a module's builds, newest first.
func (f fleet) listBuilds(module string) []api.Build {
	f.Helper()
	var listed api.BuildListOut
	f.runMeshJSON(&listed, "builds")
	return slices.DeleteFunc(listed.Builds, func(b api.Build) bool { return b.Module != module })
}

// ranLatestBuild reports whether the module's latest build was picked up by the builder on machine m. It
// returns false if no build is listed yet.
func (f fleet) ranLatestBuild(m *lab.Machine, module string) bool {
	f.Helper()
	all := f.listBuilds(module)
	return len(all) > 0 && all[0].Builder == m.Name
}

// deployModule assigns a module to a machine and pushes.
func (f fleet) deployModule(m *lab.Machine, module string, settings ...string) {
	f.Helper()
	args := []string{"assign", module, "--node", m.Name}
	for _, setting := range settings {
		args = append(args, "--set", setting)
	}
	f.runMesh(args...)
	f.runMesh("push", m.Name, "-y")
}

// deployDatabaseAndClient deploys postgres on machine m2 and a client module, "asker", on m3. The client uses
// the database to count how often it has started.
func (f fleet) deployDatabaseAndClient() {
	f.Helper()
	f.runMesh("assign", "postgres", "--node", "m2")
	f.runMesh("assign", "asker", "--node", "m3")
	f.runMesh("push", "m2", "-y") // push the database's node first, because pushing m3 does not start a provider there
	f.runMesh("push", "m3", "-y")
}

// moveBuilderToM2 makes m2 the only builder.
func (f fleet) moveBuilderToM2() {
	f.Helper()
	if f.builderConnected(f.m2) && !f.builderConnected(f.m1) {
		return
	}
	f.runMesh("builder", "issue", "--node", f.m2.Name, "-y")
	f.deployModule(f.m2, "builder")
	if _, err := f.tryRun(f.operator, "mesh", "unassign", "builder", "--node", f.m1.Name, "-y"); err != nil && !strings.Contains(err.Error(), "not assigned") {
		f.Fatal(err)
	}
	f.runMesh("push", f.m1.Name, "-y")
	f.waitFor("only m2's builder is connected", func() bool { return f.builderConnected(f.m2) && !f.builderConnected(f.m1) })
}

func (f fleet) builderConnected(m *lab.Machine) bool {
	f.Helper()
	var builders api.BuilderListOut
	f.runMeshJSON(&builders, "builder", "ls")
	for _, b := range builders.Builders {
		if b.Node == m.Name {
			return b.Connected
		}
	}
	return false
}

// execSQL runs a statement on the mesh's database.
func (f fleet) execSQL(statement string) {
	f.Helper()
	_, err := f.trySQL(statement)
	f.must(err)
}

func (f fleet) trySQL(statement string) (string, error) {
	return f.tryRun(f.m1, "sh", "-c", `PGPASSWORD=$(cat /srv/mesh/genesis/keys/superuser) exec psql -Atqh 127.0.0.1 -U postgres \
  -p "$(sed -n 's/.*"postgres": \([0-9]*\).*/\1/p' /srv/mesh/genesis/ports.json)" mesh -c "$0"`, statement)
}

// advanceClocks advances every machine's clock, and the database clock that the controller uses.
func (f fleet) advanceClocks(d time.Duration) {
	f.Helper()
	shared.clockOffset += d
	for _, schema := range []string{"mesh", "catalogue"} {
		f.execSQL(fmt.Sprintf(`CREATE OR REPLACE FUNCTION %s.mesh_now() RETURNS timestamptz LANGUAGE sql STABLE
  AS $$ SELECT pg_catalog.statement_timestamp() + interval '%f seconds' $$`, schema, shared.clockOffset.Seconds()))
	}
	for _, m := range []*lab.Machine{f.m1, f.m2, f.m3} {
		f.must(m.SetClock(shared.clockOffset))
	}
}

package lab

import (
	"bytes"
	"context"
	"encoding/json"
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
	"github.com/mesh-control/mesh/internal/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
)

// patience bounds whatever a slow machine may take.
const patience = 4 * time.Minute

func TestMain(m *testing.M) { raised.Main(m) }

// raised is the lab of this test binary.
var raised struct {
	labtest.Shared
	modules sync.Once     // are committed and built
	passed  time.Duration // by the clocks of the lab, beyond what really did
}

// fleet is the lab as one test uses it.
type fleet struct {
	*testing.T
	lab             *lab.Lab
	m1, m2, m3, git *lab.Machine
}

func theFleet(t *testing.T) fleet {
	t.Helper()
	raised.Need(t, 25*time.Minute, raise)
	f := fleet{T: t, lab: raised.Lab}
	for name, m := range map[string]**lab.Machine{"m1": &f.m1, "m2": &f.m2, "m3": &f.m3, "git": &f.git} {
		*m = f.machine(name)
	}
	raised.modules.Do(func() {
		f.commit(nil)
		f.mesh("build", "page", "slow", "asker", "twin")
	})
	return f
}

func raise(ctx context.Context) (err error) {
	if name := os.Getenv("MESH_TEST_LAB"); name != "" {
		raised.Kept = true
		if raised.Lab, err = lab.Open(name); err != nil {
			return err
		}
		if off := raised.Lab.Machines()[0].Status(ctx).Clock; off != "" {
			raised.passed, err = time.ParseDuration(off)
		}
		return err
	}
	name := fmt.Sprintf("test-%d", os.Getpid())
	raised.Lab, err = lab.Up(ctx, lab.Config{Name: name, Machines: 3, Checkout: "../..", Owned: true, Out: &raised.Said})
	if err != nil {
		return err
	}
	return raised.Lab.RaiseMesh(ctx)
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

// try runs a program on a machine. What it printed comes with an error, too.
func (f fleet) try(m *lab.Machine, program string, args ...string) (string, error) {
	cmd := m.Command(context.WithoutCancel(f.Context()), program, args...)
	var stdout, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	if err := cmd.Run(); err != nil {
		return stdout.String(), fmt.Errorf("%s: %s %s: %w: %s", m.Name, program, strings.Join(args, " "), err, &stderr)
	}
	return strings.TrimSpace(stdout.String()), nil
}

// on runs a program on a machine, which has to succeed.
func (f fleet) on(m *lab.Machine, program string, args ...string) string {
	f.Helper()
	out, err := f.try(m, program, args...)
	if err != nil {
		f.Fatalf("%v\n%s", err, out)
	}
	return out
}

// mesh runs the operator's command, on the first machine.
func (f fleet) mesh(args ...string) string {
	f.Helper()
	return f.on(f.m1, "mesh", args...)
}

// ask runs the operator's command and reads its JSON into what.
func (f fleet) ask(what any, args ...string) {
	f.Helper()
	f.must(json.Unmarshal([]byte(f.mesh(append(args, "-o", "json")...)), what))
}

func (f fleet) node(name string) api.Node {
	f.Helper()
	var shown api.NodeShowOut
	f.ask(&shown, "node", "show", name)
	return shown.Node
}

// until waits for a condition.
func (f fleet) until(what string, condition func() bool) {
	f.Helper()
	testenv.Eventually(f, patience, what, condition, func() string { return fmt.Sprint(f.try(f.m1, "mesh", "node", "ls")) })
}

// whole waits until every node is heard and has applied what was pushed. It may be behind with what
// another test has built.
func (f fleet) whole() {
	f.Helper()
	f.until("every node has applied what was pushed", func() bool {
		for _, name := range []string{"m1", "m2", "m3"} {
			if n := f.node(name); n.State != api.NodeApplied && n.State != api.NodeBehind || n.Applied != n.Pushed {
				return false
			}
		}
		return true
	})
}

// commit puts the modules of testdata/fleet, with files changed, at the head of a repository that the
// mesh watches, and waits until the change is seen.
func (f fleet) commit(changed map[string]string) {
	f.Helper()
	work, url := f.TempDir(), "http://"+f.git.Address+"/fleet.git"
	git := func(args ...string) string {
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
	f.must(os.CopyFS(work, os.DirFS("testdata/fleet")))
	for name, text := range changed {
		f.must(os.WriteFile(filepath.Join(work, name), []byte(text), 0o644))
	}
	git("init", "-q")
	git("add", "--all")
	git("commit", "-q", "-m", "As "+f.Name()+" has it")
	git("push", "-q", "--force", url, "HEAD:main")
	commit := git("rev-parse", "HEAD")
	f.mesh("repo", "add", url)
	f.until("the commit is seen", func() bool { _, err := f.try(f.m1, "mesh", "trace", commit); return err == nil })
}

// newWord has the program beat say another word, once it is built.
func (f fleet) newWord() string {
	f.Helper()
	word := "committed at " + time.Now().UTC().Format(time.RFC3339Nano)
	f.commit(map[string]string{"beat/word.go": fmt.Sprintf("package main\n\nconst word = %q\n", word)})
	return word
}

// buildsOf are a module's, newest first.
func (f fleet) buildsOf(module string) []api.Build {
	f.Helper()
	var listed api.BuildListOut
	f.ask(&listed, "builds")
	return slices.DeleteFunc(listed.Builds, func(b api.Build) bool { return b.Module != module })
}

// building says whether the last build of a module is a machine's. One that was just asked for may not
// be on record yet.
func (f fleet) building(m *lab.Machine, module string) bool {
	f.Helper()
	all := f.buildsOf(module)
	return len(all) > 0 && all[0].Builder == m.Name
}

// runs has a module assigned to a machine and pushed.
func (f fleet) runs(m *lab.Machine, module string, settings ...string) {
	f.Helper()
	args := []string{"assign", module, "--node", m.Name}
	for _, setting := range settings {
		args = append(args, "--set", setting)
	}
	f.mesh(args...)
	f.mesh("push", m.Name, "-y")
}

// counts has a database on the second machine, and on the third a module that counts its starts there.
func (f fleet) counts() {
	f.Helper()
	f.mesh("assign", "postgres", "--node", "m2")
	f.mesh("assign", "asker", "--node", "m3")
	f.mesh("push", "m2", "-y") // the account first, then who uses it
	f.mesh("push", "m3", "-y")
}

// builds has the second machine build, and no other.
func (f fleet) builds() {
	f.Helper()
	if f.taking(f.m2) && !f.taking(f.m1) {
		return
	}
	f.mesh("builder", "issue", "--node", f.m2.Name, "-y")
	f.runs(f.m2, "builder")
	if _, err := f.try(f.m1, "mesh", "unassign", "builder", "--node", f.m1.Name, "-y"); err != nil && !strings.Contains(err.Error(), "not assigned") {
		f.Fatal(err)
	}
	f.mesh("push", f.m1.Name, "-y")
	f.until("the builder on m2 takes work, and no other", func() bool { return f.taking(f.m2) && !f.taking(f.m1) })
}

func (f fleet) taking(m *lab.Machine) bool {
	f.Helper()
	var builders api.BuilderListOut
	f.ask(&builders, "builder", "ls")
	for _, b := range builders.Builders {
		if b.Node == m.Name {
			return b.Connected
		}
	}
	return false
}

// sql runs a statement on the mesh's database.
func (f fleet) sql(statement string) {
	f.Helper()
	f.on(f.m1, "sh", "-c", `PGPASSWORD=$(cat /srv/mesh/genesis/keys/superuser) exec psql -qh 127.0.0.1 -U postgres \
  -p "$(sed -n 's/.*"postgres": \([0-9]*\).*/\1/p' /srv/mesh/genesis/ports.json)" mesh -c "$0"`, statement)
}

// pass has time pass for the whole mesh: by the database's clock, which the controller goes by, and
// by every machine's.
func (f fleet) pass(time time.Duration) {
	f.Helper()
	raised.passed += time
	for _, schema := range []string{"mesh", "catalogue"} {
		f.sql(fmt.Sprintf(`CREATE OR REPLACE FUNCTION %s.mesh_now() RETURNS timestamptz LANGUAGE sql STABLE
  AS $$ SELECT pg_catalog.statement_timestamp() + interval '%f seconds' $$`, schema, raised.passed.Seconds()))
	}
	for _, m := range []*lab.Machine{f.m1, f.m2, f.m3} {
		f.must(m.SetClock(raised.passed))
	}
}

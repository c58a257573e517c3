package genesis_test

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/mesh-control/mesh/genesis"
	"github.com/mesh-control/mesh/internal/testenv"
	"github.com/mesh-control/mesh/reconcile/backup/archive"
)

// shell runs what an operator would type, in a directory of his own. The programs are those of this
// checkout, and mesh-genesis is told where things are that stand elsewhere on a real machine.
type shell struct {
	t         *testing.T
	work, bin string
	replaced  *strings.Replacer // in what documents say
}

func newShell(t *testing.T, engine, base string) *shell {
	t.Helper()
	s := &shell{t: t, work: t.TempDir(), bin: t.TempDir(), replaced: strings.NewReplacer("/srv/mesh", filepath.Join(base, "second"))}
	programs := programs(t)
	checkout, err := filepath.Abs("..")
	if err != nil {
		t.Fatal(err)
	}
	for name, program := range map[string]string{"mesh": testenv.Program(t, "../cmd/mesh"), "mesh-host": filepath.Join(programs, "mesh-host")} {
		if err := os.Symlink(program, filepath.Join(s.bin, name)); err != nil {
			t.Fatal(err)
		}
	}
	script := fmt.Sprintf("#!/bin/sh\nverb=$1; shift\ncase $verb in install|restore) set -- \"$@\" --engine %s --source %s --programs %s --carried %s;; esac\nexec %s/mesh-genesis $verb \"$@\"\n",
		engine, checkout, programs, filepath.Join(checkout, ".cache", "carried"), programs)
	if err := os.WriteFile(filepath.Join(s.bin, "mesh-genesis"), []byte(script), 0o755); err != nil {
		t.Fatal(err)
	}
	return s
}

func (s *shell) command(ctx context.Context, text string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "bash", "-c", "set -e\n"+text)
	cmd.Dir = s.work
	cmd.Env = append(os.Environ(), "PATH="+s.bin+":"+os.Getenv("PATH"), "GIT_CONFIG_NOSYSTEM=1", "GIT_CONFIG_GLOBAL=/dev/null",
		"GIT_AUTHOR_NAME=you", "GIT_AUTHOR_EMAIL=you@localhost", "GIT_COMMITTER_NAME=you", "GIT_COMMITTER_EMAIL=you@localhost")
	return cmd
}

// try runs a script, and gives all that it says.
func (s *shell) try(text string) (string, error) {
	out, err := s.command(s.t.Context(), text).CombinedOutput()
	return string(out), err
}

func (s *shell) run(text string) string {
	s.t.Helper()
	out, err := s.try(text)
	if err != nil {
		s.t.Fatalf("%s\n%v\n%s", text, err, out)
	}
	return out
}

// documented is what a page has people type, from the line that begins with first, for this machine.
func (s *shell) documented(page, first string) string {
	s.t.Helper()
	typed, err := testenv.Typed(page, first)
	if err != nil {
		s.t.Fatal(err)
	}
	return s.replaced.Replace(strings.TrimSpace(typed))
}

const operations = "../docs/operations/backup.md"

// ownModule is a repository with a module of one's own: an archive and a secret that nobody else has.
const ownModule = `
git init -q --initial-branch=main notes && mkdir notes/files && echo remember >notes/files/note.txt
cat >notes/module.json <<'END'
{
  "name": "notes", "description": "Notes",
  "artifacts": { "files": { "kind": "archive", "path": "files" } },
  "resources": [{ "id": "files", "type": "archive", "artifact": "files", "path": "/var/lib/mesh/notes/files" }],
  "own-secrets": { "token": "/etc/mesh/notes/secrets/token" }
}
END
git -C notes add -A && git -C notes commit -qm notes
`

// A mesh is raised, backed up while it works, taken away with everything, and raised again from the
// file and the key alone, by the commands of the operator's page; killed in every phase, it goes on.
func TestABackupAndItsKeyRaiseTheMeshAgain(t *testing.T) {
	if testing.Short() {
		t.Skip("raises a whole mesh, twice")
	}
	if os.Getuid() != 0 {
		t.Skip("the foundation's servers take accounts of their own, which takes root")
	}
	engine := testenv.Engine(t)
	if _, err := net.InterfaceByName("docker0"); err != nil {
		t.Skip("the engine has no bridge, over which containers would reach the mesh")
	}
	base := reachable(t)
	first, second := filepath.Join(base, "first"), filepath.Join(base, "second")
	s := newShell(t, engine, base)
	t.Cleanup(func() {
		for _, dir := range []string{first, second} {
			if _, err := os.Stat(filepath.Join(dir, "genesis")); err == nil {
				if err := genesis.Uninstall(context.Background(), dir, t.Output()); err != nil {
					t.Error(err)
				}
			}
		}
	})
	s.run("mesh-genesis install --mesh lab --node m1 --dir " + first)
	s.run(ownModule)
	on := func(dir string) string {
		return "export MESH_CONTEXT=" + dir + "/operator.json; . " + dir + "/addresses.sh\n"
	}
	serve := `git clone -q --bare notes "$repositories/notes.git"` + "\n"
	s.run(on(first) + serve + `mesh repo add "$git_url/notes.git" --watch /var/lib/mesh/repositories/notes.git
until mesh behind | grep -q notes; do sleep 0.2; done
mesh build --behind; mesh assign notes --node m1; mesh push --behind --yes`)
	// A second machine, which outlives the first.
	other := filepath.Join(base, "other")
	s.run(on(first) + `mesh node invite m2 | sed "s|--token-file|--root ` + other + ` --engine none --token-file|" >join; bash join
mesh assign notes --node m2; mesh push --behind --yes`)
	t.Cleanup(func() {
		if out, err := s.command(context.Background(), "mesh-host stop --root "+other).CombinedOutput(); err != nil {
			t.Errorf("end the second machine's host: %v\n%s", err, out)
		}
	})
	token, err := os.ReadFile(filepath.Join(first, "node/etc/mesh/notes/secrets/token"))
	if err != nil {
		t.Fatal(err)
	}

	// Of the mesh's own modules that run nowhere each takes its time to build again.
	s.run(on(first) + "for module in host networking postgres registry resolver wireguard; do mesh module suspend $module; done")
	if out, err := s.try(on(first) + "mesh backup -o none"); err == nil || !strings.Contains(out, "mesh backup key") {
		t.Errorf("without a key it says %v %s", err, out)
	}
	s.run(on(first) + s.documented(operations, "(umask"))
	s.run(on(first) + s.documented(operations, "mesh backup -o"))
	s.run(s.documented(operations, "mesh backup verify"))
	s.timers(on(first))
	was := s.run(on(first) + "mesh export")
	// What the backup does not know: the second machine has seen a later generation.
	s.run(on(first) + "mesh unassign notes --node m2 --yes; mesh push m2 --yes")
	s.run("mesh-genesis uninstall --yes --dir " + first)
	docker := func(args ...string) *exec.Cmd {
		return exec.Command("docker", append([]string{"--host", engine}, args...)...)
	}
	if err := testenv.ShareGoCache(t.Context(), "m1", docker); err != nil {
		t.Fatal(err)
	}

	s.refusals(second)
	s.killedInEveryPhase(second)
	said := s.run(s.documented(operations, "mesh-genesis restore"))
	for _, want := range []string{"rebuild   ", "notes", "the repository notes.git was on the machine that is gone", "ok    controller"} {
		if !strings.Contains(said, want) {
			t.Errorf("it does not say %q:\n%s", want, said)
		}
	}
	if again := s.run(s.documented(operations, "mesh-genesis restore")); !strings.Contains(again, "the mesh goes on with it") {
		t.Errorf("run once more it does it all again:\n%s", again)
	}

	s.run(on(second) + serve)
	s.run(s.documented(operations, "export MESH_CONTEXT"))
	if is := s.run(on(second) + "mesh export"); is != was {
		t.Errorf("the mesh is another:\n%s\nand was\n%s", is, was)
	}
	status := s.run(on(second) + "mesh status")
	if strings.Count(status, " applied ") != 2 {
		t.Errorf("it does not go on:\n%s", status)
	}
	if _, err := os.Stat(filepath.Join(other, "var/lib/mesh/notes/files/note.txt")); err != nil {
		t.Errorf("the second machine does not obey: %v\n%s%s", err, status, s.run(on(second)+"mesh node show m2; mesh node history m2; mesh plan m2"))
	}
	for name, want := range map[string]string{"var/lib/mesh/notes/files/note.txt": "remember\n", "etc/mesh/notes/secrets/token": string(token)} {
		if text, err := os.ReadFile(filepath.Join(second, "node", name)); err != nil || string(text) != want {
			t.Errorf("%s is %q: %v", name, text, err)
		}
	}
	s.run(on(second) + "mesh backup -o next && mesh backup verify next --key-file recovery.key && mesh-genesis verify --dir " + second)
}

// timers runs what the page has cron and systemd run.
func (s *shell) timers(on string) {
	s.t.Helper()
	at := strings.NewReplacer(s.replaced.Replace("/srv/mesh/operator.json"), "$MESH_CONTEXT", "/mnt/backups", ".", "/usr/local/bin/", "", `\%`, "%", "$$", "$", "%%", "%")
	_, cron, _ := strings.Cut(s.documented(operations, "17 3 * * *"), " root ")
	s.run(on + at.Replace(cron))
	_, unit, _ := strings.Cut(s.documented(operations, "[Service]"), "ExecStart=")
	s.run(on + "rm mesh-*.backup\n" + at.Replace(unit) + "\nls mesh-*.backup")
}

// refusals tries what cannot be restored: each is said, and touches nothing.
func (s *shell) refusals(dir string) {
	s.t.Helper()
	file, err := os.ReadFile(filepath.Join(s.work, "mesh.backup"))
	if err != nil {
		s.t.Fatal(err)
	}
	damaged := bytes.Clone(file)
	damaged[len(file)/2]++
	for name, text := range map[string][]byte{"cut": file[:len(file)-100_000], "damaged": damaged, "other": []byte("hello")} {
		if err := os.WriteFile(filepath.Join(s.work, name), text, 0o600); err != nil {
			s.t.Fatal(err)
		}
	}
	wrong, err := archive.NewKey()
	if err != nil {
		s.t.Fatal(err)
	}
	s.run("mkdir -p full/postgres; cat >wrong.key <<END\n" + wrong.Text("lab", time.Now()) + "END")
	for command, want := range map[string]string{
		"--dir " + dir + " --file mesh.backup --key-file wrong.key": "this key does not open it",
		"--dir " + dir + " --file cut --key-file recovery.key":      "it was cut off",
		"--dir " + dir + " --file damaged --key-file recovery.key":  "it is damaged",
		"--dir " + dir + " --file other --key-file recovery.key":    "this is no backup of a mesh",
		"--dir full --file mesh.backup --key-file recovery.key":     "full is not empty",
	} {
		out, err := s.try("mesh-genesis restore " + command)
		if err == nil || !strings.Contains(out, want) || !strings.Contains(strings.ToLower(out), "nothing was touched") {
			s.t.Errorf("restore %s says %v %s", command, err, out)
		}
		if _, err := os.Stat(dir); err == nil {
			s.t.Fatalf("restore %s has touched %s", command, dir)
		}
	}
	if left, err := os.ReadDir(filepath.Join(s.work, "full")); err != nil || len(left) != 1 {
		s.t.Errorf("%v was touched: %v", left, err)
	}
}

// killedInEveryPhase kills a restore at some moment of each of its phases.
func (s *shell) killedInEveryPhase(dir string) {
	s.t.Helper()
	restore := s.documented(operations, "mesh-genesis restore")
	before, random := "backup", testenv.Rand(s.t)
	for _, phase := range genesis.RestorePhases() {
		said := filepath.Join(s.work, "said")
		cmd := s.command(s.t.Context(), "exec "+restore+" >"+said+" 2>&1")
		cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
		if err := cmd.Start(); err != nil {
			s.t.Fatal(err)
		}
		ended := make(chan struct{})
		go func() { _ = cmd.Wait(); close(ended) }()
		reached := func() bool {
			text, _ := os.ReadFile(said)
			return slices.ContainsFunc(strings.Split(string(text), "\n"), func(line string) bool { return strings.Contains(line, " "+before+" ") })
		}
		for !reached() {
			select {
			case <-ended:
				text, _ := os.ReadFile(said)
				s.t.Fatalf("it ended before %s:\n%s", phase, text)
			case <-time.After(time.Millisecond):
			}
		}
		time.Sleep(time.Duration(random.IntN(500)) * time.Millisecond) // any moment will do
		_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL)            // with what it runs, as a session that is closed
		<-ended
		before = phase
	}
}

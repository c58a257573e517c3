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
	"github.com/mesh-control/mesh/internal/protocol/backupfile"
	"github.com/mesh-control/mesh/internal/test/testenv"
)

// shell runs operator commands in a temporary directory, with this checkout's binaries. A wrapper passes the
// test's engine and paths to mesh-genesis.
type shell struct {
	t         *testing.T
	work, bin string
	source    string            // the checkout that mesh-genesis installs
	docPaths  *strings.Replacer // replaces the example paths in commands from the docs with the test's paths
}

func newShell(t *testing.T, engine, base string) *shell {
	t.Helper()
	s := &shell{t: t, work: t.TempDir(), bin: t.TempDir(), docPaths: strings.NewReplacer("/srv/mesh", filepath.Join(base, "second"))}
	programs := copyPrograms(t)
	checkout, err := filepath.Abs("..")
	if err != nil {
		t.Fatal(err)
	}
	for name, program := range map[string]string{"mesh": testenv.Program(t, "../cmd/mesh"), "mesh-host": filepath.Join(programs, "mesh-host")} {
		if err := os.Symlink(program, filepath.Join(s.bin, name)); err != nil {
			t.Fatal(err)
		}
	}
	s.source = checkoutWithPlugin(t, checkout)
	script := fmt.Sprintf("#!/bin/sh\nverb=$1; shift\n"+
		"case $verb in install|restore) set -- \"$@\" --engine %s --source %s --programs %s --carried %s;; esac\n"+
		"exec %s/mesh-genesis $verb \"$@\"\n",
		engine, s.source, programs, filepath.Join(checkout, ".cache", "carried"), programs)
	if err := os.WriteFile(filepath.Join(s.bin, "mesh-genesis"), []byte(script), 0o755); err != nil {
		t.Fatal(err)
	}
	return s
}

// checkoutWithPlugin returns a copy of the Mesh checkout in which the controller includes the example plugin.
// The installer under test is built without that plugin.
func checkoutWithPlugin(t *testing.T, checkout string) string {
	t.Helper()
	const script = `set -eo pipefail
tar -C "$0" --anchored --exclude='./.*' --exclude=./bin --exclude=./dist -c . | tar -x
rm examples/plugin-widgets/go.{mod,sum}
sed s,example.org,github.com/mesh-control/mesh/examples, examples/plugin-widgets/controller/main.go >cmd/mesh-controller/main.go
# The commit's date makes install and restore assemble the same source commit.
export GIT_CONFIG_NOSYSTEM=1 GIT_CONFIG_GLOBAL=/dev/null
git init -q && git -c user.name=you -c user.email=you@localhost commit -q --allow-empty -m plugin`
	cmd := exec.CommandContext(t.Context(), "bash", "-c", script, checkout)
	cmd.Dir = t.TempDir()
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("add the plugin to a copy of the checkout: %v\n%s", err, out)
	}
	return cmd.Dir
}

func (s *shell) command(ctx context.Context, script string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "bash", "-c", "set -e\n"+script)
	cmd.Dir = s.work
	cmd.Env = append(os.Environ(), "PATH="+s.bin+":"+os.Getenv("PATH"), "GIT_CONFIG_NOSYSTEM=1", "GIT_CONFIG_GLOBAL=/dev/null",
		"GIT_AUTHOR_NAME=you", "GIT_AUTHOR_EMAIL=you@localhost", "GIT_COMMITTER_NAME=you", "GIT_COMMITTER_EMAIL=you@localhost")
	return cmd
}

// tryRun runs a script and returns its combined output.
func (s *shell) tryRun(script string) (string, error) {
	out, err := s.command(s.t.Context(), script).CombinedOutput()
	return string(out), err
}

func (s *shell) run(script string) string {
	s.t.Helper()
	out, err := s.tryRun(script)
	if err != nil {
		s.t.Fatalf("%s\n%v\n%s", script, err, out)
	}
	return out
}

// commandFromDocs returns a code block of a documentation page, starting at the line that begins with
// linePrefix. Example paths are replaced with the test's paths.
func (s *shell) commandFromDocs(page, linePrefix string) string {
	s.t.Helper()
	typed, err := testenv.CodeBlockFrom(page, linePrefix)
	if err != nil {
		s.t.Fatal(err)
	}
	return s.docPaths.Replace(strings.TrimSpace(typed))
}

const backupPage = "../docs/operations/backup.md"

// createNotesModule is a script that creates a repository with a module that has an archive and a generated
// secret.
const createNotesModule = `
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

// The test backs up a running mesh, uninstalls it, and restores it with the documented commands. The restore
// is killed once in every phase.
func TestLongBackupAndRestore(t *testing.T) {
	testenv.SkipShort(t)
	if os.Getuid() != 0 {
		t.Skip("running the foundation's servers as other users requires root")
	}
	engine := testenv.Engine(t)
	if _, err := net.InterfaceByName("docker0"); err != nil {
		t.Skip("the engine has no docker0 bridge")
	}
	base := traversableTempDir(t)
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
	s.run("mesh-genesis install --mesh lab --node m1 --domain apps.example.org --dir " + first)
	s.run(createNotesModule)
	useMesh := func(dir string) string {
		return "export MESH_CONTEXT=" + dir + "/operator.json; . " + dir + "/addresses.sh\n"
	}
	serve := `git clone -q --bare notes "$repositories/notes.git"` + "\n"
	s.run(useMesh(first) + serve + `mesh repo add "$git_url/notes.git" --watch /var/lib/mesh/repositories/notes.git
until mesh behind | grep -q notes; do sleep 0.2; done
mesh build --behind; mesh assign notes --node m1; mesh push --behind --yes`)
	s.run(useMesh(first) + `mkdir uploaded; cd uploaded; echo '{"name": "uploaded"}' >module.json; mesh launch --yes; rm module.json`)
	s.run(useMesh(first) + "for id in one two; do mesh call plugins/acme/widgets/poke tenantId=a widgetId=$id; done")
	// Add a second node, which keeps running while the first is restored.
	other := filepath.Join(base, "other")
	s.run(useMesh(first) + `mesh node invite m2 | sed "s|--token-file|--root ` + other + ` --engine none --token-file|" >join; bash join
mesh assign notes --node m2; mesh push --behind --yes`)
	t.Cleanup(func() {
		if out, err := s.command(context.Background(), "mesh-host stop --root "+other).CombinedOutput(); err != nil {
			t.Errorf("stop the second node's host: %v\n%s", err, out)
		}
	})
	token, err := os.ReadFile(filepath.Join(first, "node/etc/mesh/notes/secrets/token"))
	if err != nil {
		t.Fatal(err)
	}

	// Suspend the unassigned built-in modules, which would be slow to rebuild.
	s.run(useMesh(first) + "for module in host ingress networking postgres registry resolver wireguard; do mesh module suspend $module; done")
	if out, err := s.tryRun(useMesh(first) + "mesh backup -o none"); err == nil || !strings.Contains(out, "mesh backup key") {
		t.Errorf("backup without a key: err = %v, output %q; want a hint to run mesh backup key", err, out)
	}
	s.run(useMesh(first) + s.commandFromDocs(backupPage, "(umask"))
	s.run(useMesh(first) + s.commandFromDocs(backupPage, "mesh backup -o"))
	s.run(s.commandFromDocs(backupPage, "mesh backup verify"))
	s.runScheduledBackups(useMesh(first))
	exportBefore := s.run(useMesh(first) + "mesh export")
	if !strings.Contains(exportBefore, "apps.example.org") {
		t.Errorf("the export lacks the installation's domain:\n%s", exportBefore)
	}
	// Push to the second node after the backup, so that its generation is ahead of the restored database.
	s.run(useMesh(first) + "mesh unassign notes --node m2 --yes; mesh push m2 --yes")
	s.run("mesh-genesis uninstall --yes --dir " + first)
	docker := func(args ...string) *exec.Cmd {
		return exec.Command("docker", append([]string{"--host", engine}, args...)...)
	}
	if err := testenv.ShareGoCache(t.Context(), "m1", docker); err != nil {
		t.Fatal(err)
	}

	s.checkInvalidRestores(second)
	s.killRestoreInEachPhase(second)
	output := s.run(s.commandFromDocs(backupPage, "mesh-genesis restore"))
	for _, want := range []string{"rebuild   ", "notes", "repository notes.git was hosted on the old machine", "ok    controller"} {
		if !strings.Contains(output, want) {
			t.Errorf("restore output does not contain %q:\n%s", want, output)
		}
	}
	if again := s.run(s.commandFromDocs(backupPage, "mesh-genesis restore")); !strings.Contains(again, "skipped: already restored") {
		t.Errorf("a repeated restore did not skip the completed phases:\n%s", again)
	}

	s.run(useMesh(second) + "mesh call plugins/acme/widgets/poke tenantId=a widgetId=three")
	testenv.Eventually(t, testenv.Timeout, "the plugin counts two restored widgets and a new one", func() bool {
		return strings.Contains(s.run(useMesh(second)+"mesh call plugins/acme/widgets/count tenantId=a"), `"widgets": 3`)
	})
	s.run(useMesh(second) + serve)
	s.run(s.commandFromDocs(backupPage, "export MESH_CONTEXT"))
	if exportAfter := s.run(useMesh(second) + "mesh export"); exportAfter != exportBefore {
		t.Errorf("export after restore:\n%s\nwant:\n%s", exportAfter, exportBefore)
	}
	s.run(useMesh(second) + "mesh build uploaded --no-cache") // from the restored snapshot
	status := s.run(useMesh(second) + "mesh status")
	if strings.Count(status, " applied ") != 2 {
		t.Errorf("want both nodes applied:\n%s", status)
	}
	if _, err := os.Stat(filepath.Join(other, "var/lib/mesh/notes/files/note.txt")); err != nil {
		t.Errorf("m2 did not apply the restored declaration: %v\n%s%s",
			err, status, s.run(useMesh(second)+"mesh node show m2; mesh node history m2; mesh plan m2"))
	}
	for name, want := range map[string]string{"var/lib/mesh/notes/files/note.txt": "remember\n", "etc/mesh/notes/secrets/token": string(token)} {
		if text, err := os.ReadFile(filepath.Join(second, "node", name)); err != nil || string(text) != want {
			t.Errorf("%s = %q, %v; want %q", name, text, err, want)
		}
	}
	s.run(useMesh(second) + "mesh backup -o next && mesh backup verify next --key-file recovery.key && mesh-genesis verify --dir " + second)
	s.checkRestoreOfOmittedModules(second, useMesh(second))
}

// runScheduledBackups runs the documented cron and systemd commands.
func (s *shell) runScheduledBackups(setupScript string) {
	s.t.Helper()
	replacer := strings.NewReplacer(s.docPaths.Replace("/srv/mesh/operator.json"), "$MESH_CONTEXT",
		"/mnt/backups", ".", "/usr/bin/", "", `\%`, "%", "$$", "$", "%%", "%")
	_, cron, _ := strings.Cut(s.commandFromDocs(backupPage, "17 3 * * *"), " root ")
	s.run(setupScript + replacer.Replace(cron))
	_, unit, _ := strings.Cut(s.commandFromDocs(backupPage, "[Service]"), "ExecStart=")
	s.run(setupScript + "rm mesh-*.backup\n" + replacer.Replace(unit) + "\nls mesh-*.backup")
}

// checkInvalidRestores checks that each invalid restore attempt fails with a helpful message and changes
// nothing.
func (s *shell) checkInvalidRestores(dir string) {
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
	wrong, err := backupfile.NewKey()
	if err != nil {
		s.t.Fatal(err)
	}
	s.run("mkdir -p full/postgres; cat >wrong.key <<END\n" + wrong.Text("lab", time.Now()) + "END")
	for command, want := range map[string]string{
		"--dir " + dir + " --file mesh.backup --key-file wrong.key": "encrypted for another recovery key",
		"--dir " + dir + " --file cut --key-file recovery.key":      "backup is truncated",
		"--dir " + dir + " --file damaged --key-file recovery.key":  "backup is damaged",
		"--dir " + dir + " --file other --key-file recovery.key":    "not a Mesh backup",
		"--dir full --file mesh.backup --key-file recovery.key":     "full is not empty",
	} {
		out, err := s.tryRun("mesh-genesis restore " + command)
		if err == nil || !strings.Contains(out, want) || !strings.Contains(strings.ToLower(out), "nothing was changed") {
			s.t.Errorf("restore %s: err = %v, output %q; want a failure with %q", command, err, out, want)
		}
		if _, err := os.Stat(dir); err == nil {
			s.t.Fatalf("restore %s created %s", command, dir)
		}
	}
	if left, err := os.ReadDir(filepath.Join(s.work, "full")); err != nil || len(left) != 1 {
		s.t.Errorf("non-empty directory now contains %v, %v; want it unchanged", left, err)
	}
}

// killRestoreInEachPhase kills a restore at a random point in each phase.
func (s *shell) killRestoreInEachPhase(dir string) {
	s.t.Helper()
	restore := s.commandFromDocs(backupPage, "mesh-genesis restore")
	before, random := "backup", testenv.Rand(s.t)
	for _, phase := range genesis.RestorePhases() {
		output := filepath.Join(s.work, "output")
		cmd := s.command(s.t.Context(), "exec "+restore+" >"+output+" 2>&1")
		cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
		if err := cmd.Start(); err != nil {
			s.t.Fatal(err)
		}
		exited := make(chan struct{})
		go func() { _ = cmd.Wait(); close(exited) }()
		reached := func() bool {
			text, _ := os.ReadFile(output)
			return slices.ContainsFunc(strings.Split(string(text), "\n"), func(line string) bool { return strings.Contains(line, " "+before+" ") })
		}
		for !reached() {
			select {
			case <-exited:
				text, _ := os.ReadFile(output)
				s.t.Fatalf("restore exited before phase %s:\n%s", phase, text)
			case <-time.After(time.Millisecond):
			}
		}
		time.Sleep(time.Duration(random.IntN(500)) * time.Millisecond) // kill at a random point in the phase
		_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL)            // the whole process group, as when a terminal closes
		<-exited
		before = phase
	}
}

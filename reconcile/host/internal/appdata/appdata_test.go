package appdata

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/install/foundation"
	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
)

func TestMain(m *testing.M) { testenv.Run(m) }

// node is a [Machine] whose volumes are directories, and whose database container is the test's PostgreSQL server.
type node struct {
	*testing.T
	root    string
	server  *url.URL
	running bool
	others  map[string][]string // the paths of other modules, which are running
	runner  *Runner
	in      command.BackupIn
	kept    []string                    // from the last command
	notes   []string                    // from the last command
	leftOut []string                    // from the last command
	pause   func(do func() error) error // replaces the pause of the containers
}

func newNode(t *testing.T, target string, parts ...command.BackupPart) *node {
	n := &node{T: t, root: t.TempDir()}
	n.in = command.BackupIn{Run: "run", Module: api.MeshBackups, Parts: parts} // this module needs no second repository
	n.runner = &Runner{Node: "n1", StateDir: n.Path("/var/lib/host"), StagingDir: n.Path("/var/lib/host/staging"), Machine: n}
	n.setTarget(api.BackupTarget{Location: target})
	return n
}

func (n *node) setTarget(target api.BackupTarget) {
	private, public, err := pki.NewSealingKey()
	n.must(err)
	access, err := json.Marshal(command.BackupAccess{Target: target, Password: "password"})
	n.must(err)
	n.in.Access, err = pki.Seal(public, "test", access)
	n.must(err)
	n.runner.SealingKey = private
}

func (n *node) must(err error) {
	n.Helper()
	if err != nil {
		n.Fatal(err)
	}
}

func (n *node) Path(declared string) string { return n.root + declared }

func (n *node) Volume(_ context.Context, _, name string, create bool) (string, error) {
	switch dir := n.Path("/volumes/" + name); {
	case create:
		return dir, os.MkdirAll(dir, 0o755)
	case exists(dir):
		return dir, nil
	}
	return "", nil
}

func (n *node) PathsByModule() map[string][]string { return n.others }

func (n *node) CheckNotRunning(context.Context, string) error { return errors.New("it is running") }

func (n *node) RunsService(string) bool { return false }

func (n *node) WhilePaused(ctx context.Context, _ string, _ time.Duration, do func(context.Context) error) error {
	return n.pause(func() error { return do(ctx) })
}

func (n *node) LockUnused(context.Context, string) (func(), error) {
	if n.running {
		return nil, errors.New("the module is running")
	}
	return func() {}, nil
}

func (n *node) Exec(ctx context.Context, _ string, program []string, stdin io.Reader, stdout io.Writer) error {
	password, _ := n.server.User.Password()
	at := slices.IndexFunc(program, func(arg string) bool { return strings.HasPrefix(arg, "--username=mesh_restored_"+n.in.Run+"_0") })
	if program[0] != "psql" && at >= 0 { // unlike the container's socket, this server asks for a password
		n.sql("postgres", fmt.Sprintf("ALTER ROLE %s PASSWORD '%s'", strings.TrimPrefix(program[at], "--username="), password))
	}
	bin, err := foundation.PostgresBin()
	if err != nil {
		return err
	}
	name := program[0]
	if exists(filepath.Join(bin, name)) {
		name = filepath.Join(bin, name)
	}
	var stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, name, program[1:]...)
	cmd.Env = []string{"PATH=" + bin + ":" + os.Getenv("PATH"), "PGHOST=" + n.server.Hostname(), "PGPORT=" + n.server.Port(), "PGPASSWORD=" + password}
	cmd.Stdin, cmd.Stdout, cmd.Stderr = stdin, stdout, &stderr
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("%w: %s", err, &stderr)
	}
	return nil
}

func (n *node) sql(database, script string) string {
	n.Helper()
	var out bytes.Buffer
	n.must(n.Exec(n.Context(), "", []string{"psql", "-XqAt", "-v", "ON_ERROR_STOP=1", "-U", "postgres", database}, strings.NewReader(script), &out))
	return strings.TrimSpace(out.String())
}

func (n *node) try(kind command.Kind) error {
	payload, err := json.Marshal(n.in)
	n.must(err)
	out, err := n.runner.Handle(n.Context(), command.Order{Kind: kind.Name, Payload: payload})
	result, _ := out.(command.BackupOut)
	n.kept, n.notes = result.Kept, result.Notes
	n.leftOut = result.LeftOut
	if err == nil && kind.Name == command.BackupSave.Name {
		saved := result.Parts
		n.in.Parts = n.in.Parts[:len(saved)]
		for i := range saved {
			n.in.Parts[i].BackupPart = saved[i]
		}
	}
	return err
}

func (n *node) do(kinds ...command.Kind) {
	n.Helper()
	for _, kind := range kinds {
		if err := n.try(kind); err != nil {
			n.Fatalf("%s: %v", kind.Name, err)
		}
	}
}

func (n *node) assertFails(kind command.Kind, want string) {
	n.Helper()
	if err := n.try(kind); !strings.Contains(fmt.Sprint(err), want) {
		n.Errorf("%s: error = %v, want %q", kind.Name, err, want)
	}
}

// assertRestoreCycle reverts one restore and commits another. It repeats each command, as a host does after a restart.
func (n *node) assertRestoreCycle(read func() string, saved, present string) {
	n.Helper()
	for _, step := range []struct {
		kinds []command.Kind
		want  string
	}{
		{[]command.Kind{command.RestoreStage}, present},
		{[]command.Kind{command.RestoreSwap, command.RestoreSwap}, saved},
		{[]command.Kind{command.RestoreRevert, command.RestoreRevert}, present},
		{[]command.Kind{command.RestoreStage, command.RestoreSwap, command.RestoreCommit, command.RestoreCommit}, saved},
	} {
		if n.do(step.kinds...); read() != step.want {
			n.Fatalf("data after %s = %q, want %q", step.kinds[len(step.kinds)-1].Name, read(), step.want)
		}
		if len(n.kept) > 0 {
			n.Errorf("kept = %q, want nothing without KeepNew", n.kept)
		}
	}
}

// assertRevertKeeps reverts twice with KeepNew, and expects the same names both times.
func (n *node) assertRevertKeeps(want ...string) {
	n.Helper()
	n.in.KeepNew = true
	for attempt := range 2 {
		if n.do(command.RestoreRevert); !slices.Equal(n.kept, want) {
			n.Errorf("revert %d: kept = %q, want %q", attempt+1, n.kept, want)
		}
	}
}

func TestRestore(t *testing.T) {
	testenv.RequireInstalled(t, "restic")
	target := t.TempDir()
	newNode(t, target).assertFails(command.BackupSave, "is not the mesh's backup target")
	newNode(t, target).do(command.BackupPrepare)
	for name, test := range map[string]func(*testing.T, string){
		"volume": testVolume, "path": testPath, "database": testDatabase, "extensions": testExtensions,
		"instant": testInstant, "live files": testLiveFiles, "search path and settings": testSearchPathAndSettings,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t, target)
		})
	}
}

func (n *node) write(name, content string) {
	n.Helper()
	n.must(errors.Join(os.MkdirAll(filepath.Dir(n.Path(name)), 0o755), os.WriteFile(n.Path(name), []byte(content), 0o600)))
}

// list returns a directory's mode, and the names of its entries.
func (n *node) list(dir string) string {
	n.Helper()
	info, err := os.Stat(n.Path(dir))
	n.must(err)
	entries, err := os.ReadDir(n.Path(dir))
	n.must(err)
	text := fmt.Sprintf("%o", info.Mode().Perm())
	for _, entry := range entries {
		text += " " + entry.Name()
	}
	return text
}

func testVolume(t *testing.T, target string) {
	volume := func(name string) command.BackupPart {
		return command.BackupPart{Kind: api.PartVolume, Name: name}
	}
	n := newNode(t, target, volume("-files"), volume("missing"))
	n.write("/volumes/-files/saved", "")
	n.must(os.Chmod(n.Path("/volumes/-files"), 0o710))
	n.do(command.BackupSave)
	if len(n.in.Parts) != 1 {
		t.Fatalf("saved parts = %+v, want only the volume that exists", n.in.Parts)
	}
	n.write("/volumes/-files/later", "")
	n.must(os.Chmod(n.Path("/volumes/-files"), 0o700))
	n.assertRestoreCycle(func() string { return n.list("/volumes/-files") }, "710 saved", "700 later saved")
	if got := n.list("/volumes"); !strings.HasSuffix(got, " -files") || strings.Contains(got, "restore") {
		t.Errorf("volumes = %q, want no leftovers", got)
	}

	n.write("/volumes/-files/present", "")
	n.do(command.RestoreStage, command.RestoreSwap)
	n.write("/volumes/-files/written", "")
	const kept = "/volumes/.mesh-reverted-run_0"
	n.assertRevertKeeps("directory " + n.Path(kept))
	if got, want := n.list("/volumes/-files")+", "+n.list(kept), "710 present saved, 710 saved written"; got != want {
		t.Errorf("live and kept data = %q, want %q", got, want)
	}
}

func testPath(t *testing.T, target string) {
	n := newNode(t, target, command.BackupPart{Kind: api.PartPath, Path: "/var/lib"})
	n.assertFails(command.BackupSave, "contains the host's state")
	n.in.Parts[0].Path = "/srv/old"
	n.write("/srv/old/saved", "")
	n.do(command.BackupSave)
	n.in.Parts[0].Path = "/srv/new"
	n.write("/srv/new/present", "")
	before := n.list("/srv/new")

	n.running = true
	n.do(command.RestoreStage)
	n.assertFails(command.RestoreSwap, "the module is running")
	n.running = false

	// The host stops between the two renames, and recreates the directory when it starts.
	n.must(errors.Join(os.Rename(n.Path("/srv/new"), n.Path("/srv/.mesh-restore-run_0/replaced")), os.Mkdir(n.Path("/srv/new"), 0o755)))
	if n.do(command.RestoreSwap); n.list("/srv/new") != n.list("/srv/old") {
		t.Errorf("data after the swap = %q, want %q", n.list("/srv/new"), n.list("/srv/old"))
	}
	n.do(command.RestoreRevert)

	// The host stops between the two renames of a revert that keeps the new data.
	n.do(command.RestoreStage, command.RestoreSwap)
	const kept = "/srv/.mesh-reverted-run_0"
	n.must(errors.Join(os.Rename(n.Path("/srv/new"), n.Path(kept)), os.Mkdir(n.Path("/srv/new"), 0o755)))
	if n.assertRevertKeeps("directory " + n.Path(kept)); n.list(kept) != n.list("/srv/old") {
		t.Errorf("kept data = %q, want %q", n.list(kept), n.list("/srv/old"))
	}
	n.must(os.RemoveAll(n.Path(kept)))

	n.in.Parts[0].Snapshot = "0123abcd"
	n.assertFails(command.RestoreStage, "0123abcd")
	if n.assertRevertKeeps(); n.list("/srv/new") != before { // a download that was never live is not kept
		t.Errorf("data after the reverts = %q, want %q", n.list("/srv/new"), before)
	}
}

func testDatabase(t *testing.T, target string) {
	n := newNode(t, target, command.BackupPart{Kind: api.PartDatabase, Name: "my-shop"})
	var err error
	n.server, err = url.Parse(testenv.Database(t))
	n.must(err)
	n.assertFails(command.BackupSave, `database "my-shop" does not exist`)
	n.sql("postgres", `CREATE ROLE "my-shop"; CREATE DATABASE "my-shop" OWNER "my-shop"`)
	defer n.sql("postgres", `DROP DATABASE "my-shop" WITH (FORCE); DROP ROLE "my-shop"`) // the server is shared
	n.sql("my-shop", `
SET ROLE "my-shop";
CREATE EXTENSION citext;
CREATE TABLE orders (item citext);
INSERT INTO orders VALUES ('saved')`)
	n.do(command.BackupSave)
	n.sql("my-shop", `UPDATE orders SET item = 'present'`)
	n.assertRestoreCycle(func() string { return n.sql("my-shop", `SET ROLE "my-shop"; SELECT item FROM orders`) }, "saved", "present")
	got := n.sql("postgres", `
SELECT datname FROM pg_database WHERE datname LIKE 'mesh_re%_run_%' UNION SELECT rolname FROM pg_roles WHERE rolname LIKE 'mesh_re%_run_%'
UNION SELECT 'public access' WHERE has_database_privilege('public', 'my-shop', 'CONNECT')`)
	if got != "" {
		t.Errorf("the restore left behind: %s", got)
	}

	const kept = "mesh_reverted_run_my-shop"
	defer n.sql("postgres", `DROP DATABASE IF EXISTS "`+kept+`"`)
	n.sql("my-shop", `UPDATE orders SET item = 'present'`)
	n.do(command.RestoreStage, command.RestoreSwap)
	n.sql("my-shop", `UPDATE orders SET item = 'written'`)
	n.assertRevertKeeps("database " + kept)
	if got, want := n.sql("my-shop", `SELECT item FROM orders`)+", "+n.sql(kept, `SELECT item FROM orders`), "present, written"; got != want {
		t.Errorf("live and kept rows = %q, want %q", got, want)
	}
}

func TestKeptNameIsNeverTruncated(t *testing.T) {
	d := databaseCopier{task: &task{Run: "run"}, part: api.BackupPart{Name: strings.Repeat("x", 60)}, id: "run_2"}
	if got, want := d.keptName(), "mesh_reverted_run_2"; got != want {
		t.Errorf("name = %q, want %q", got, want)
	}
}

// The second release's hosts refuse a payload with an unknown field.
func TestKeepNewIsOmittedUnlessSet(t *testing.T) {
	if payload, err := json.Marshal(command.BackupIn{}); err != nil || bytes.Contains(payload, []byte("keepNew")) {
		t.Errorf("payload = %s, %v; want no keepNew", payload, err)
	}
}

package main

import (
	"bytes"
	"crypto/rand"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/mesh-control/mesh/builder/archive"
	"github.com/mesh-control/mesh/internal/install/carried"
	"github.com/mesh-control/mesh/internal/protocol/stream"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/host"
	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/schema"
)

// shopWithData is a module on a real host, with a volume and a database in each of PostgreSQL and MariaDB.
type shopWithData struct{ *hostFixture }

func (c shopWithData) check(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

// pushImage publishes programs of this machine, on top of a base that may be "".
func (c shopWithData) pushImage(name, base, entrypoint string, programs map[string]string, others ...archive.Entry) string {
	c.t.Helper()
	for target, source := range programs {
		content, err := os.ReadFile(source)
		c.check(err)
		entry := archive.Text(strings.TrimPrefix(target, "/"), string(content))
		entry.Kind = archive.Executable
		others = append(others, entry)
	}
	var layer bytes.Buffer
	c.check(archive.Pack(&layer, others))
	file := filepath.Join(c.t.TempDir(), "layer.tar")
	c.check(os.WriteFile(file, layer.Bytes(), 0o600))
	client, layout := c.store.Client(c.t), c.t.TempDir()
	_, err := client.BundleImage(c.t.Context(), layout, registry.BundleImage{
		Layer: file, Digest: schema.Digest(layer.Bytes()), Size: int64(layer.Len()), Platform: "linux/amd64", Base: base, Entrypoint: []string{entrypoint},
	})
	c.check(err)
	repository := registry.ImageRepository(name, "program")
	image, err := client.PushImageLayout(c.t.Context(), repository, layout)
	c.check(err)
	return schema.RegistryName + "/" + repository + "@" + image.Digest
}

// importServer makes one of the server images that an installation has, and returns its reference there.
func (c shopWithData) importServer(maker carried.Maker) string {
	c.t.Helper()
	image, err := maker(c.t.Context(), c.t.TempDir())
	c.check(err)
	_, err = c.store.Client(c.t).PushLayout(c.t.Context(), image.Dir, image.InstalledName())
	c.check(err)
	return image.InstalledName()
}

// deployProvider deploys containers that receive their grants in /grants.
func (c shopWithData) deployProvider(module, provision string, port int, containers ...schema.Resource) {
	c.t.Helper()
	dir := "/var/lib/mesh/" + module
	c.Hold(builtResult(module, "1", func(m *schema.Manifest) {
		m.Provides = []schema.Provision{{Name: provision, Scope: "mesh", Host: "127.0.0.1", Port: port, Grants: dir + "/grants"}}
		m.Resources = []schema.Resource{
			{ID: "data", Type: schema.TypeDirectory, Path: dir + "/data", Mode: "0711"},
			{ID: "grants", Type: schema.TypeDirectory, Path: dir + "/grants"},
			{ID: "receipts", Type: schema.TypeDirectory, Path: dir + "/grants/receipts"},
		}
		for _, container := range containers {
			container.Type = schema.TypeContainer
			container.After = []string{"data", "grants", "receipts"}
			container.Mounts = []schema.Mount{{Source: dir + "/grants", Target: "/grants"}, {Source: dir + "/data", Target: "/data"}}
			m.Resources = append(m.Resources, container)
		}
	}))
	c.run("assign", module, "--node", "n2").wantExit(exitDone)
	c.run("deploy", module, "--no-build", "-y").wantExit(exitDone)
}

func (c shopWithData) deployPostgres() {
	port := testenv.FreePort(c.t)
	repository := registry.ImageRepository("postgres", "server")
	server, err := c.store.Client(c.t).Mirror(c.t.Context(), c.importServer(carried.Postgres), nil, repository)
	c.check(err)
	provisioner := map[string]string{"program": testenv.Program(c.t, "../mesh-postgres")}
	c.deployProvider("postgres", "postgresql", port, schema.Resource{
		ID: "server", Image: schema.RegistryName + "/" + repository + "@" + server.Digest, Command: []string{"postgres", "-c", "fsync=off"},
		Env: map[string]string{"POSTGRES_PASSWORD": "secret", "PGDATA": "/data"}, Ports: []schema.Port{{Container: 5432, Host: port, Address: "127.0.0.1"}},
	}, schema.Resource{
		ID: "provisioner", Image: c.pushImage("postgres", "", "/program", provisioner, archive.Text("password", "secret")), Networks: []string{"host"},
		Command: []string{"--host", "127.0.0.1", "--port", strconv.Itoa(port), "--password-file", "/password", "--grants", "/grants"},
	})
}

func (c shopWithData) deployMariaDB() {
	port := testenv.FreePort(c.t)
	base := c.importServer(carried.System{}.Providers()[1]) // after Redis
	c.deployProvider("mesh-mysql", "mysql", port, schema.Resource{
		ID: "server", Image: c.pushImage("mesh-mysql", base, "/mesh-mysql", map[string]string{"mesh-mysql": testenv.Program(c.t, "../mesh-mysql")}),
		Command: []string{"serve", "--grants", "/grants", "--buffer-pool", "8"}, Ports: []schema.Port{{Container: 3406, Host: port, Address: "127.0.0.1"}},
		Env:    map[string]string{"MESH_PROVIDER_DATA": "/data", "MESH_DATABASE_TOOL": "/mesh-mysql", "MESH_DATABASE_OPEN": "1"},
		Health: &schema.Health{Exec: []string{"/mesh-mysql", "check"}, Timeout: 30, Window: 240},
	})
}

func (c shopWithData) deployShop() {
	programs := map[string]string{"app": testenv.Program(c.t, "../../reconcile/host/testdata/app"), "usr/bin/sqlite3": "/usr/bin/sqlite3"}
	libraries, err := exec.Command("ldd", "/usr/bin/sqlite3").Output()
	c.check(err)
	for _, library := range regexp.MustCompile(`/\S+`).FindAllString(string(libraries), -1) {
		programs[library] = library
	}
	image := c.pushImage("shop", "", "/app", programs)
	c.Hold(builtResult("shop", "1", func(m *schema.Manifest) {
		m.Requires = []schema.Requirement{{Name: "postgresql"}, {Name: "mysql"}}
		m.Secrets = map[string]string{"postgresql": "/etc/shop/postgresql", "mysql": "/etc/shop/mysql"}
		m.Resources = []schema.Resource{{ID: "web", Type: schema.TypeContainer, Image: image, Command: []string{"idle"}, Networks: []string{"none"}}}
		withStorage(m, 0, "files-"+strings.ToLower(rand.Text()[:8]), "/data", false)
	}))
	c.run("assign", "shop", "--node", "n2").wantExit(exitDone)
	c.run("deploy", "shop", "--no-build", "-y").wantExit(exitDone)
}

func (c shopWithData) psql(script string, flags ...string) result {
	return c.run(append(append([]string{"database", "shell", "shop"}, flags...), "--", "-XqAt", "-c", script)...)
}

func (c shopWithData) mariadb(script string, flags ...string) result {
	return c.run(append(append([]string{"database", "shell", "shop", "--provision", "mysql"}, flags...), "--", "-Nre", script)...)
}

// sqlite leaves its writes in the WAL.
func (c shopWithData) sqlite(script string) result {
	return c.run("exec", "shop", "--", "sqlite3", "/data/shop.db",
		".output /dev/null", ".dbconfig no_ckpt_on_close on", "PRAGMA journal_mode = WAL", ".output", script)
}

func (c shopWithData) runEverywhere(script string) {
	c.t.Helper()
	c.psql(script).wantExit(exitDone)
	c.mariadb(script).wantExit(exitDone)
	c.sqlite(script).wantExit(exitDone)
}

func (c shopWithData) wantOrders(want string) {
	c.t.Helper()
	const query = "SELECT coalesce(item, 'null') FROM orders ORDER BY id"
	for _, r := range []result{c.psql(query), c.mariadb(query), c.sqlite(query)} {
		if got := strings.Join(strings.Fields(r.wantExit(exitDone).stdout), " "); got != want {
			c.t.Errorf("%s = %q, want %q", r.command, got, want)
		}
	}
}

// listScratch returns the copies of backups that the node has.
func (c shopWithData) listScratch() []string {
	c.t.Helper()
	const query = "SELECT datname FROM pg_database WHERE datname LIKE 'mesh%' UNION ALL SELECT rolname FROM pg_roles WHERE rolname LIKE 'mesh%'"
	found := strings.Fields(c.psql(query).wantExit(exitDone).stdout)
	layout := host.NewLayout(c.machine.root)
	for _, pattern := range []string{layout.State + "/*/past_*", layout.Path("/var/lib/mesh/mesh-mysql/data") + "/.rpast_*"} {
		names, err := filepath.Glob(pattern)
		c.check(err)
		found = append(found, names...)
	}
	return found
}

func (c shopWithData) awaitNoScratch() {
	c.t.Helper()
	testenv.Eventually(c.t, 2*time.Minute, "the scratch copies are deleted", func() bool { return len(c.listScratch()) == 0 },
		func() string { return strings.Join(c.listScratch(), " ") })
}

// openCopies starts a client for each server, and waits until both have their copy.
func (c shopWithData) openCopies(at string) (clients []*exec.Cmd) {
	c.t.Helper()
	for _, provision := range []string{"postgresql", "mysql"} {
		var output testenv.Buffer
		client := exec.Command(testenv.Program(c.t, "."), "database", "url", "shop", "--provision", provision, "--at", at)
		client.Env = append(os.Environ(), "MESH_CONTEXT="+c.getenv("MESH_CONTEXT"))
		client.Stdout = &output
		client.Stderr = &output
		c.check(client.Start())
		c.t.Cleanup(func() {
			client.Process.Kill()
			client.Wait()
		})
		testenv.Eventually(c.t, 3*time.Minute, "the copy is open", func() bool { return strings.Contains(output.String(), provision+"://") }, output.String)
		clients = append(clients, client)
	}
	if found := c.listScratch(); len(found) != 5 {
		c.t.Fatalf("scratch = %q, want a database, its role, a directory and two records", found)
	}
	return clients
}

// The commands that return the rows and the file are those of docs/guides/undo.md.
func (c shopWithData) getBackDeletedData(at string) {
	c.t.Helper()
	pipe := func(input string, args ...string) {
		c.t.Helper()
		c.runWithInput(c.t.Context(), input, nil, args...).wantExit(exitDone)
	}
	rows := c.run("database", "shell", "shop", "--at", at, "--", "-c", `\copy (SELECT * FROM orders WHERE customer = 7) TO pstdout`, "-q").
		wantExit(exitDone).wantStderr("using backup", " before ")
	pipe(rows.stdout, "database", "shell", "shop", "--", "-1", "-v", "ON_ERROR_STOP=1", "-c", "CREATE TEMP TABLE old (LIKE orders)", "-c", `\copy old FROM pstdin`,
		"-c", "INSERT INTO orders OVERRIDING SYSTEM VALUE TABLE old ON CONFLICT DO NOTHING")

	rows = c.mariadb("SELECT CONCAT('INSERT IGNORE INTO orders VALUES (', CONCAT_WS(',', QUOTE(id), QUOTE(customer), QUOTE(item)), ');') "+
		"FROM orders WHERE customer = 7", "--at", at).wantExit(exitDone)
	pipe(rows.stdout, "database", "shell", "shop", "--provision", "mysql", "--", "--binary-mode")

	dir := c.t.TempDir()
	c.run("cp", "shop:/data/shop.db", dir+"/old.db", "--at", at).wantExit(exitDone)
	script, err := exec.Command("sqlite3", dir+"/old.db",
		"SELECT printf('INSERT OR IGNORE INTO orders VALUES (%s,%s,%s);', quote(id), quote(customer), quote(item)) FROM orders WHERE customer = 7").Output()
	c.check(err)
	pipe(string(script), "exec", "shop", "--", "sqlite3", "-cmd", ".timeout 5000", "/data/shop.db")

	c.run("cp", "shop:/data/report[1].pdf", dir, "--at", at).wantExit(exitDone)
	c.run("cp", dir+"/report[1].pdf", "shop:/data/").wantExit(exitDone)
}

func TestLongDeletedDataReturnsBesideLaterWrites(t *testing.T) {
	c := shopWithData{newHostFixture(t)}
	c.deployPostgres()
	c.deployMariaDB()
	c.deployShop()
	defer c.removeWithData("shop")
	key := c.run("backup", "key").wantExit(exitDone).stdout
	c.runWithInput(t.Context(), key, nil, "backup", "target", t.TempDir(), "--key-file", "-").wantExit(exitDone)
	c.run("backup", "schedule", "off").wantExit(exitDone)
	c.runEverywhere("CREATE TABLE orders (id int PRIMARY KEY, customer int, item text); INSERT INTO orders VALUES (1, 7, 'it''s'), (2, 7, NULL), (3, 7, 'cup')")
	c.run("exec", "shop", "--", "/app", "write", "/data/report[1].pdf=the figures").wantExit(exitDone)
	c.run("backup", "run", "shop").wantExit(exitDone)
	at := time.Now().Format(time.RFC3339Nano)
	c.runEverywhere("DELETE FROM orders WHERE id < 3; UPDATE orders SET item = 'mug'; INSERT INTO orders VALUES (4, 7, 'later')")
	c.run("exec", "shop", "--", "/app", "remove", "/data/report[1].pdf").wantExit(exitDone)

	clients := c.openCopies(at)
	c.run("backup", "run", "shop").wantExit(exitDone)
	c.run("config", "set", "shop", "A=1", "--deploy", "-y").wantExit(exitDone)
	c.wantOrders("mug later")
	for _, client := range clients {
		c.check(client.Process.Kill())
	}
	c.awaitNoScratch()

	c.getBackDeletedData(at)
	if left := c.listScratch(); len(left) > 0 {
		t.Errorf("scratch after the commands = %q, want none", left)
	}
	c.wantOrders("it's null mug later")
	c.run("exec", "shop", "--", "/app", "cat", "/data/report[1].pdf").wantExit(exitDone).wantStdout("the figures")

	c.psql("DELETE FROM orders", "--at", at).wantExit(1).wantStderr("read-only")
	c.psql(`\connect shop`, "--at", at).wantStderr("permission denied")
	c.mariadb("DELETE FROM shop.orders", "--at", at).wantExit(1).wantStderr("denied")
	c.run("cp", "shop:/data/missing", t.TempDir(), "--at", at).wantExit(exitFailed).wantStderr("has no /data/missing")
	c.run("database", "export", "shop", "--provision", "mysql", "--at", at).wantExit(exitDone).wantStdout("'cup'")
	c.checkPermissionToRestore(at)

	c.openCopies(at)
	var process struct{ Pid int }
	c.check(json.Unmarshal([]byte(c.machine.readFile("state/host.pid")), &process))
	c.check(syscall.Kill(process.Pid, syscall.SIGKILL))
	testenv.Eventually(t, time.Minute, "the host has exited", func() bool { return host.Running(host.NewLayout(c.machine.root)) == 0 })
	c.machine.run("run", "--detach").wantExit(0)
	c.awaitNoScratch()

	c.run("backup", "restore", "shop", "--at", at, "-y").wantExit(exitDone).wantStdout("discards the writes to the restored data since")
	c.wantOrders("it's null cup")
	c.psql("SELECT max(id) FROM orders", "--at", "now").wantExit(exitDone).wantStderr("using restore point").wantStdout("4")
	c.run("cp", "shop:/data", t.TempDir(), "--at", "now").wantExit(exitDone).wantStderr("using restore point")
}

// checkPermissionToRestore also skips the CLI's request for the backup's ID, which needs that permission too.
func (c shopWithData) checkPermissionToRestore(at string) {
	c.t.Helper()
	reader := &operator{t: c.t, context: filepath.Join(c.t.TempDir(), "reader.json")}
	c.run("role", "put", "reader", "mesh:databases:export", "mesh:*:read").wantExit(exitDone)
	c.run("operator", "add", "reader", "--role", "reader", "--out", reader.context).wantExit(exitDone)
	reader.run("database", "export", "shop").wantExit(exitDone)
	reader.run("database", "export", "shop", "--at", at).wantExit(exitFailed).wantStderr(api.BackupRestore.Action)

	var listed api.DataBackups
	c.check(json.Unmarshal([]byte(c.run("backup", "ls", "shop", "-o", "json").stdout), &listed))
	file, err := apiclient.ReadContext(reader.context)
	c.check(err)
	client := apiclient.New(file)
	defer client.Close()
	conn, err := client.Upgrade(c.t.Context(), api.TunnelExport.Path(), api.TunnelDatabaseIn{Module: "shop", Backup: listed.Backups[0].ID})
	c.check(err)
	session, err := stream.Open(c.t.Context(), conn, func(string) {})
	if err == nil {
		session.Close()
	}
	if stream.ReasonOf(err) != command.Refused {
		c.t.Errorf("a stream to a backup without the permission to restore: error = %v, want a refusal", err)
	}
}

func TestAtIsRefusedWhereItWouldReachThePresentData(t *testing.T) {
	m := newMesh(t)
	for name, test := range map[string]struct {
		args []string
		want string
	}{
		"empty":   {[]string{"database", "shell", "shop", "--at", ""}, "expected a time"},
		"future":  {[]string{"database", "export", "shop", "old", "--at", "2999-01-01"}, "in the future"},
		"upload":  {[]string{"cp", ".", "shop:/data", "--at", "1h"}, "a backup cannot be changed"},
		"sandbox": {[]string{"cp", "--sandbox", "4xw2k7abcdef", ":/work", ".", "--at", "1h"}, "a sandbox has no backups"},
		"with ID": {[]string{"backup", "restore", "shop", "4xw2k7abcd", "--at", "1h"}, "either"},
	} {
		t.Run(name, func(t *testing.T) { m.run(test.args...).wantExit(exitUsage).wantStderr(test.want) })
	}
}

package e2e

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"
)

// dataOwner is an administrator of one module, who works in a directory with dumps from other servers.
type dataOwner struct {
	databaseUser
	dir string
}

func newDataOwner(t *testing.T, module string) dataOwner {
	o := dataOwner{sharedMesh(t).launchWithDatabases(module, "pg_trgm"), t.TempDir()}
	mustSucceed(t, os.CopyFS(o.dir, os.DirFS("../internal/data/dbdump/testdata")))
	o.mustRun("mesh", "operator", "add", module, "--role", "admin", "--on", "module/"+module, "--out", filepath.Join(o.dir, "owner.json"))
	return o
}

func (o dataOwner) remove() {
	o.mustRun("mesh", "operator", "rm", o.name, "-y")
	o.mustRun("mesh", "rm", o.name, "--delete-data", "--no-backup", "--confirm", o.name)
}

func (o dataOwner) command(line string) *exec.Cmd {
	cmd := exec.CommandContext(o.t.Context(), "sh", "-ec", line)
	cmd.Dir, cmd.Env = o.dir, append(commandEnvironment(), "MESH_CONTEXT="+filepath.Join(o.dir, "owner.json"))
	return cmd
}

func (o dataOwner) expect(succeeds bool, line string, wants []string) string {
	o.t.Helper()
	out, err := o.command(line).CombinedOutput()
	if o.t.Logf("$ %s\n%s", line, out); (err == nil) != succeeds {
		o.t.Errorf("%s: error = %v, want success = %t", line, err, succeeds)
	}
	for _, want := range wants {
		if !strings.Contains(string(out), want) {
			o.t.Errorf("%s: the output lacks %q", line, want)
		}
	}
	return string(out)
}

func (o dataOwner) succeeds(line string, wants ...string) string { return o.expect(true, line, wants) }
func (o dataOwner) fails(line string, wants ...string) string    { return o.expect(false, line, wants) }

// undo runs the command that an import has printed.
func (o dataOwner) undo(output string) {
	o.t.Helper()
	match := regexp.MustCompile(`to undo: (.*)`).FindStringSubmatch(output)
	if match == nil {
		o.t.Fatalf("output = %q, want a command that undoes the import", output)
	}
	o.succeeds(match[1] + " -y")
}

// postgres runs a script with the URL that the application has.
func (o dataOwner) postgres(script string) string {
	return o.mustRun("psql", "-XqAt", o.variable("DATABASE_URL"), "-c", script)
}

func (o dataOwner) want(got, want string) {
	o.t.Helper()
	if got != want {
		o.t.Errorf("the application reads %q, want %q", got, want)
	}
}

func TestLongDatabasesAreImportedExportedAndOpened(t *testing.T) {
	o := newDataOwner(t, "depot")
	defer o.remove()
	o.importPostgreSQL()
	o.importMySQL()
	o.importRedis()
	o.useURL()
	for _, line := range []string{"shell other", "url other", "export other other.dump", "import other depot.dump -y"} {
		o.fails("mesh database "+line, "lacks permission")
	}
	o.mustRun("mesh", "exec", "postgres", "--", "pg_dump", "--version") // the container with the port is the default
}

func (o dataOwner) importPostgreSQL() {
	o.succeeds("gzip <postgres17.sql | mesh database import depot - -y", "owners and grants", "skipped the extension pg_stat_statements")
	o.want(o.postgres("ALTER TABLE orders ADD paid bool; INSERT INTO orders (note) VALUES ('new') RETURNING id, similarity(note, 'new')"), "4|1")
	o.succeeds("echo 'SELECT current_user, count(*) FROM orders' | mesh database shell depot -- -At", "depot|4")
	o.fails("mesh database shell depot -- -c 'TABLE missing'", "does not exist")
	o.succeeds("mesh database export depot >depot.dump")

	running := o.listContainers(o.name)[0].ID
	o.fails("head -c -20 depot.dump | mesh database import depot - -y", "truncated")
	o.fails("head -n -9 postgres17.sql | mesh database import depot - -y", "truncated")
	o.fails(`printf 'PGDMP\001\077\000' | mesh database import depot - -y`, "pg_restore --file")
	o.fails(`(printf '%s\n' '\i more.sql'; seq 3000000) | mesh database import depot - -y`, "client command")
	o.fails(`(echo 'COPY missing FROM stdin;'; seq 3000000; printf '%s\n' '\.') | mesh database import depot - -y`, `relation "missing" does not exist`)
	o.succeeds("mesh database import depot postgres17.sql --dry-run", "pg_stat_statements")
	if left := o.mustRun("ls", nodePath("/state/database-uploads")); left != "" {
		o.t.Errorf("uploads = %s, want none", left)
	}
	if got := o.listContainers(o.name)[0].ID; got != running {
		o.t.Errorf("container after the refused imports = %s, want %s", got, running)
	}

	wrong := o.succeeds("echo 'CREATE TABLE orders ();' | mesh database import depot - -y")
	o.want(o.postgres("SELECT count(*) FROM orders"), "0")
	o.undo(wrong)
	o.want(o.postgres("SELECT count(*) FROM orders; TRUNCATE orders"), "4")
	if out := o.succeeds("mesh database import depot depot.dump --no-backup -y"); strings.Contains(out, "to undo") {
		o.t.Error("an import with --no-backup has a restore point")
	}
	o.want(o.postgres("SELECT count(*) FROM orders"), "4")
}

func (o dataOwner) importMySQL() {
	const read, rows = "SELECT titled('ZOE'), count(*), max(slug), max(hex(raw)) FROM titles JOIN posts USING (title)", "1\t3\tnew\t00FF275C0A"
	o.succeeds("mesh database import depot mysql8.sql -y", "replaced the collation utf8mb4_0900_ai_ci", "definers")
	o.want(o.mysql("INSERT INTO posts (title) VALUES ('third'); CREATE TABLE later (title text); SELECT 1 FROM later JOIN posts USING (title);"+read), rows)
	o.succeeds("mesh database shell depot --provision mysql -- -e 'SELECT * FROM titles'", "Zoé")
	o.succeeds("mesh database export depot depot.sql --provision mysql -o json", `"bytes"`)
	o.fails("head -n -1 mysql8.sql | mesh database import depot - -y", "truncated")
	o.fails("echo 'CREATE TABLE `t` (a nonsense);' | mesh database import depot - -y", "nonsense")
	o.want(o.mysql(read), rows)

	wrong := o.succeeds("echo 'CREATE TABLE `t` (a text) COLLATE=utf8mb4_0900_ai_ci;' | mesh database import depot - -y")
	o.want(o.mysql("SHOW TABLES"), "t")
	o.undo(wrong)
	o.want(o.mysql(read+"; DELETE FROM posts"), rows)
	o.succeeds("mesh database import depot depot.sql -y")
	o.want(o.mysql(read), rows)
}

func (o dataOwner) importRedis() {
	o.succeeds("mesh database shell depot --provision redis -- SET value exported", "OK")
	o.succeeds("mesh database export depot depot.rdb --provision redis")
	o.redis("SET", "value", "later")
	o.fails("head -c -12 depot.rdb | mesh database import depot - -y", "damaged")
	wrong := o.succeeds("mesh database import depot depot.rdb -y")
	o.want(o.redis("GET", "value"), "exported")
	o.undo(wrong)
	o.want(o.redis("GET", "value"), "later")
}

func (o dataOwner) useURL() {
	tunnel := o.command("exec mesh database url depot")
	stdout, err := tunnel.StdoutPipe()
	mustSucceed(o.t, err)
	mustSucceed(o.t, tunnel.Start())
	defer tunnel.Process.Kill()
	address, err := bufio.NewReader(stdout).ReadString('\n')
	mustSucceed(o.t, err)
	o.want(o.mustRun("psql", "-XAt", strings.TrimSpace(address), "-c", "SELECT count(*) FROM orders"), "4")

	ended := make(chan error, 1)
	go func() { ended <- tunnel.Wait() }()
	o.succeeds("mesh database import depot depot.dump -y")
	o.waitFor("the import has closed the tunnel", func() bool { return len(ended) > 0 })
}

func TestLongBrowserImportsAndExportsOnTheDataTab(t *testing.T) {
	o := newDataOwner(t, "annals")
	defer o.remove()
	o.postgres("CREATE TABLE earlier AS SELECT 7")
	d := dailyTasks{browser: openDashboard(t, o.testMesh), mesh: o.testMesh}
	openTab := func() { d.do(chromedp.Navigate(d.read(`location.origin`) + "/modules/annals/data")) }
	submit := func(typed, dump string) {
		d.fill("typed", typed)
		d.read(fmt.Sprintf(`{ const chosen = new DataTransfer(); chosen.items.add(new File([%q], "dump.sql"));
			document.getElementById("field-dump").files = chosen.files; "" }`, dump))
		d.follow("#confirm")
	}
	openTab()
	d.await("mesh database shell annals")
	o.waitFor("each database has a size", func() bool { return !strings.Contains(d.text(), "not measured") })
	t.Log(d.text())

	d.follow(`a[href$="/import?provision=postgresql"]`)
	submit("other", "SELECT 1;")
	d.await("the name does not match")
	submit("annals", "CREATE TABLE")
	d.await("truncated")
	submit("annals", "CREATE TABLE uploaded AS SELECT length('"+strings.Repeat("x", 100000)+"'); GRANT ALL ON uploaded TO legacy;")
	d.awaitSuccess()
	d.await("owners and grants")
	o.want(o.postgres("TABLE uploaded"), "100000")

	openTab()
	d.follow(`a[href$="/export?provision=postgresql"]`)
	download := d.read(`{ const button = document.getElementById("download"), request = new XMLHttpRequest();
		request.open(button.formMethod, button.form.action, false); request.send();
		request.getResponseHeader("Content-Disposition") + " " + request.responseText.slice(0, 5) }`)
	if want := "attachment; filename=annals.dump PGDMP"; download != want {
		t.Errorf("download = %q, want %q", download, want)
	}

	openTab()
	d.follow(`#points a`)
	d.fill("typed", "annals")
	d.confirm()
	o.want(o.postgres("TABLE earlier"), "7")

	staging, key := newDataOwner(t, "annals-copy"), filepath.Join(t.TempDir(), "key")
	defer staging.remove()
	o.mustRun("sh", "-c", "mesh backup key --replace >"+key)
	o.mustRun("mesh", "backup", "target", t.TempDir(), "--key-file", key)
	defer o.mustRun("mesh", "backup", "target", "--remove", "-y")
	o.mustRun("mesh", "backup", "run", "annals")
	d.do(chromedp.Navigate(d.read(`location.origin`) + "/modules/annals-copy/data"))
	d.follow(`a[href$="/backups/copy"]`)
	d.fill("source", "annals")
	d.follow("#review")
	d.fill("typed", "annals-copy")
	d.confirm()
	o.want(staging.postgres("TABLE earlier"), "7")
}

package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

const clientsModule = `{"name": "clients",
  "requires": [
    {"name": "postgresql", "databases": ["queue"]}, {"name": "mysql", "databases": ["queue"]}, {"name": "redis", "keyspace-events": "Egx"}
  ],
  "artifacts": {"shell": {"kind": "upstream", "reference": "local.mesh/busybox:1"}},
  "resources": [{"id": "app", "type": "container", "artifact": "shell", "command": ["sleep", "3600"], "stop-signal": "SIGKILL", "env": {
    "QUEUE_URL": "${provision.postgresql.queue.url}", "MYSQL_URL": "${provision.mysql.queue.url}", "REDIS_URL": "${provision.redis.url}",
    "BARE_URL": "${provision.postgresql.bare-url}", "JDBC_URL": "${provision.postgresql.jdbc-url}"}}]}`

func (u databaseUser) psql(variable, script string) string {
	u.t.Helper()
	return u.mustRun("psql", "-XqAt", u.variable(variable), "-c", script)
}

// storeJob writes to both extra databases.
func (u databaseUser) storeJob(job string) {
	u.t.Helper()
	script := "DROP TABLE IF EXISTS jobs; CREATE TABLE jobs AS SELECT '" + job + "' AS name"
	u.psql("QUEUE_URL", script)
	u.mysql(script)
}

func (u databaseUser) wantJob(after, want string) {
	u.t.Helper()
	const sorted = `SELECT string_agg(x, ' ' ORDER BY x) FROM unnest(ARRAY['apple', 'Zoe', 'bob']) x`
	got := u.mysql("SELECT name FROM jobs") + "|" + u.psql("QUEUE_URL", "SELECT name, ("+sorted+") FROM jobs") + "|" + u.psql("BARE_URL", sorted)
	if want = want + "|" + want + "|apple bob Zoe|apple bob Zoe"; got != want {
		u.t.Errorf("after %s: jobs and sort orders of %s = %q, want %q", after, u.name, got, want)
	}
}

func (u databaseUser) wantMatch(got, pattern string) {
	u.t.Helper()
	if !regexp.MustCompile(pattern).MatchString(got) {
		u.t.Errorf("got %q, want a match of %s", got, pattern)
	}
}

// restoreNewestPoint undoes the last import or removal.
func (u databaseUser) restoreNewestPoint() {
	u.t.Helper()
	var list struct{ Points []struct{ ID string } }
	if u.runMeshJSON(&list, "backup", "ls", u.name); len(list.Points) == 0 {
		u.t.Fatal("the module has no restore point")
	}
	u.mustRun("mesh", "backup", "restore", u.name, list.Points[0].ID, "-y")
}

func TestLongExtraDatabasesFromLaunchToRemoval(t *testing.T) {
	l, dir := sharedMesh(t), t.TempDir()
	app, copied := databaseUser{l, "clients"}, databaseUser{l, "clients-copy"}
	launch := func(u databaseUser) {
		dir := t.TempDir()
		if err := os.WriteFile(filepath.Join(dir, "module.json"), []byte(strings.Replace(clientsModule, app.name, u.name, 1)), 0o644); err != nil {
			t.Fatal(err)
		}
		l.mustRun("mesh", "launch", dir, "-y")
	}
	second := l.joinNodeWithEngine("e8")
	t.Cleanup(func() {
		cleanup := exec.Command("sh", "-c", `for m in clients clients-copy; do mesh rm $m --delete-data --confirm $m; done
			mesh backup target --remove -y; mesh node forget e8 -y && mesh push --behind -y`)
		cleanup.Env = commandEnvironment()
		if out, err := cleanup.CombinedOutput(); err != nil {
			t.Errorf("clean up: %v: %s", err, out)
		}
	})
	l.mustRun("mesh", "node", "cordon", "e8")
	launch(app)
	app.wantMatch(app.variable("REDIS_URL"), `:6479$`)
	app.wantMatch(app.redis("CONFIG", "GET", "notify-keyspace-events"), `gxE$`)
	app.wantMatch(app.variable("JDBC_URL"), `^jdbc:postgresql://[^@]+/clients\?password=.+&sslmode=\w+&user=clients_`)
	app.wantMatch(app.mysql("SELECT CONVERT_TZ('2026-06-01 12:00', 'UTC', 'Europe/Berlin')"), `14:00:00$`)
	app.wantMatch(l.mustRun("mesh", "database", "ls"), `clients__queue +postgresql`)

	app.storeJob("exported")
	app.wantMatch(l.mustRun("mesh", "database", "shell", app.name, "--database", "queue", "--", "-Atc", "TABLE jobs"), `^exported$`)
	_, err := l.tryRun("mesh", "database", "shell", app.name, "--database", "typo")
	app.wantMatch(fmt.Sprint(err), "it has queue")
	transfer := func(verb string, flags ...string) {
		for _, provision := range []string{"postgresql", "mysql"} {
			l.mustRun("mesh", append([]string{"database", verb, app.name, filepath.Join(dir, provision), "--provision", provision, "--database", "queue"}, flags...)...)
		}
	}
	transfer("export")
	app.storeJob("replaced")
	transfer("import", "-y")
	app.wantJob("an import", "exported")
	app.wantMatch(app.psql("BARE_URL", "SELECT to_regclass('jobs')"), `^$`)

	key := filepath.Join(dir, "key")
	l.mustRun("sh", "-c", "mesh backup key --replace >"+key)
	l.mustRun("mesh", "backup", "target", t.TempDir(), "--key-file", key)
	app.storeJob("saved")
	l.mustRun("mesh", "backup", "run", app.name)
	app.wantMatch(l.mustRun("mesh", "backup", "trial", app.name), "can be restored")
	launch(copied)
	copied.wantEmpty()
	l.mustRun("mesh", "backup", "restore", copied.name, "--from-module", app.name, "-y")
	copied.wantJob("a restore from another module", "saved")
	l.mustRun("mesh", "rm", copied.name, "--delete-data", "--confirm", copied.name)

	app.storeJob("latest")
	l.mustRun("mesh", "rm", app.name, "--delete-data", "--confirm", app.name)
	app.restoreNewestPoint()
	app.wantJob("undoing the removal", "latest")
	app.wantMatch(app.psql("BARE_URL", "SELECT datname FROM pg_database WHERE datname LIKE 'clients-copy%'"), `^$`)
	for _, provision := range []string{"postgresql", "mysql"} {
		l.mustRun("mesh", "secret", "rotate", app.name, provision)
	}
	l.mustRun("mesh", "deploy", app.name, "-y")
	app.wantJob("a rotation", "latest")

	l.mustRun("mesh", "node", "uncordon", "e8")
	l.mustRun("mesh", "move", app.name, "--provider", "mesh-mysql@e8", "-y")
	app.wantMatch(app.variable("MYSQL_URL"), `@127\.0\.0\.2:`)
	app.wantJob("a move", "latest")
	l.mustRun("mesh", "rm", app.name, "--delete-data", "--confirm", app.name)
	for _, root := range []string{nodePath("/"), second} {
		app.wantMatch(l.mustRun("find", root+"/var/lib/mesh/mesh-mysql/data", "-name", "clients*"), `^$`)
	}
}

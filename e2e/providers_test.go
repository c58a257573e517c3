package e2e

import (
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// databaseUser is a launched module. The test uses its URLs with the servers' own clients.
type databaseUser struct {
	testMesh
	name string
}

// launchWithDatabases launches a module with Redis and MySQL. Unless extension is empty, it also requires PostgreSQL.
func (l testMesh) launchWithDatabases(name, extension string) databaseUser {
	l.t.Helper()
	dir, requires, env := l.t.TempDir(), "", ""
	if extension != "" {
		requires, env = fmt.Sprintf(`{"name": "postgresql", "extensions": [%q]}`, extension), `"DATABASE_URL": "${provision.postgresql.url}"`
	}
	module := fmt.Sprintf(`{"name": %q, "requires": [%s], "artifacts": {"shell": {"kind": "upstream", "reference": "local.mesh/busybox:1"}},
  "resources": [{"id": "app", "type": "container", "artifact": "shell", "command": ["sleep", "3600"], "stop-signal": "SIGKILL", "env": {%s}}]}`,
		name, requires, env)
	if err := os.WriteFile(filepath.Join(dir, "module.json"), []byte(module), 0o644); err != nil {
		l.t.Fatal(err)
	}
	l.mustRun("mesh", "launch", dir, "--with", "redis,mysql", "-y")
	return databaseUser{l, name}
}

func (u databaseUser) variable(name string) string {
	return u.mustRun("mesh", "exec", u.name, "--", "sh", "-c", "echo $"+name)
}

func (u databaseUser) redis(command ...string) string {
	u.t.Helper()
	return u.mustRun("redis-cli", append([]string{"-u", u.variable("REDIS_URL")}, command...)...)
}

func (u databaseUser) mysql(script string) string {
	u.t.Helper()
	address, err := url.Parse(u.variable("MYSQL_URL"))
	if err != nil || address.Scheme != "mysql" {
		u.t.Fatalf("MYSQL_URL = %v, %v; want a mysql URL", address, err)
	}
	password, _ := address.User.Password()
	return u.mustRun("mariadb", "--no-defaults", "--host="+address.Hostname(), "--port="+address.Port(), "--user="+address.User.Username(),
		"--password="+password, "--skip-column-names", "--execute="+script, address.Path[1:])
}

func (u databaseUser) store(value string) {
	u.t.Helper()
	u.redis("SET", "value", value)
	u.mysql("CREATE OR REPLACE TABLE t AS SELECT '" + value + "' AS value")
}

func (u databaseUser) wantValue(want string) {
	u.t.Helper()
	if redis, mysql := u.redis("GET", "value"), u.mysql("SELECT value FROM t"); redis != want || mysql != want {
		u.t.Errorf("%s has %q in Redis and %q in MySQL, want %q", u.name, redis, mysql, want)
	}
}

func (u databaseUser) wantEmpty() {
	u.t.Helper()
	if keys, tables := u.redis("KEYS", "*"), u.mysql("SHOW TABLES"); keys != "" || tables != "" {
		u.t.Errorf("%s has the keys %q and the tables %q, want none", u.name, keys, tables)
	}
}

// joinNodeWithEngine starts a second host on this machine's engine. Its ports are published on a loopback address.
func (l testMesh) joinNodeWithEngine(name string) string {
	l.t.Helper()
	host, root := filepath.Join(shared.bin, "mesh-host"), l.t.TempDir()
	l.t.Cleanup(func() {
		if l.t.Failed() {
			log, _ := os.ReadFile(filepath.Join(root, "state", "host.log"))
			l.t.Logf("log of %s:\n%s", name, log)
		}
		cleanup := exec.Command("sh", "-c", host+" stop --root "+root+" && docker ps -aq --filter label=mesh.node="+name+" | xargs -r docker rm -f")
		cleanup.Env = commandEnvironment()
		if out, err := cleanup.CombinedOutput(); err != nil {
			l.t.Errorf("stop the host of %s: %v: %s", name, err, out)
		}
	})
	line := l.mustRun("mesh", "node", "invite", name)
	l.mustRun("sh", "-c", strings.Replace(line, "mesh-host", host, 1)+" --address 127.0.0.2 --engine "+shared.engine+" --root "+root)
	return root
}

func TestLongRedisAndMySQLFromLaunchToRemoval(t *testing.T) {
	l := sharedMesh(t)
	t.Cleanup(func() {
		if t.Failed() {
			diagnose := exec.Command("sh", "-c", "mesh status; mesh logs mesh-redis | tail -n 20; mesh logs mesh-mysql | tail -n 20")
			diagnose.Env = commandEnvironment()
			out, _ := diagnose.CombinedOutput()
			t.Logf("%s", out)
		}
	})
	cart := l.launchWithDatabases("cart", "")
	cart.store("first")
	wiki := l.launchWithDatabases("wiki", "earthdistance")
	wiki.wantEmpty()
	wiki.redis("FLUSHALL")
	if got := strings.Fields(wiki.mysql("SHOW DATABASES")); !slices.Equal(got, []string{"information_schema", "wiki"}) {
		t.Errorf("wiki sees the databases %q, want only its own", got)
	}
	cart.wantValue("first")

	key := filepath.Join(t.TempDir(), "key")
	l.mustRun("sh", "-c", "mesh backup key --replace >"+key)
	l.mustRun("mesh", "backup", "target", t.TempDir(), "--key-file", key)
	wiki.store("saved")
	l.mustRun("psql", wiki.variable("DATABASE_URL"), "-c", "CREATE TABLE places AS SELECT ll_to_earth(1, 2)")
	l.mustRun("mesh", "backup", "run", "wiki")
	wiki.store("later")
	l.mustRun("mesh", "backup", "restore", "wiki", "-y")
	wiki.wantValue("saved")
	l.mustRun("psql", wiki.variable("DATABASE_URL"), "-c", "TABLE places")
	cart.wantValue("first")

	l.mustRun("mesh", "rm", "wiki", "--delete-data", "--confirm", "wiki")
	wiki = l.launchWithDatabases("wiki", "")
	wiki.wantEmpty()
	l.mustRun("mesh", "rm", "wiki", "--delete-data", "--confirm", "wiki")

	second := l.joinNodeWithEngine("e5")
	for _, provider := range []string{"mesh-redis", "mesh-mysql"} {
		l.mustRun("mesh", "move", "cart", "--provider", provider+"@e5", "-y")
	}
	if got := cart.variable("REDIS_URL") + cart.variable("DATABASE_URL"); strings.Count(got, "@127.0.0.2:") != 2 {
		t.Errorf("URLs after the move = %s, want both on the second node", got)
	}
	cart.wantValue("first")

	l.mustRun("mesh", "rm", "cart", "--delete-data", "--confirm", "cart") // the last consumer, and its superseded databases
	for _, root := range []string{nodePath("/"), second} {
		if left := l.mustRun("sh", "-c", "find "+root+"/var/lib/mesh/mesh-*/data -name '*cart*' -o -name '*wiki*'"); left != "" {
			t.Errorf("mesh rm left %s", left)
		}
	}
	l.mustRun("mesh", "backup", "target", "--remove", "-y")
	l.mustRun("mesh", "node", "forget", "e5", "-y")
	l.mustRun("mesh", "push", "--behind", "-y")
}

package modules_test

import (
	"cmp"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/schema"
)

// provider runs mesh-redis or mesh-mysql with this machine's server.
type provider struct {
	provisioner
	provision, program, data, port string
	stop                           func(syscall.Signal)
}

func startProvider(t *testing.T, provision string) *provider {
	t.Helper()
	testenv.SkipShort(t)
	if os.Getuid() != 0 {
		t.Skip("running a server as another user requires root")
	}
	p := &provider{
		provisioner: provisioner{t: t, grants: t.TempDir(), log: &testenv.Buffer{}},
		provision:   provision, program: testenv.Program(t, "../cmd/mesh-"+provision), port: strconv.Itoa(testenv.FreePort(t)),
	}
	var err error
	p.data, err = os.MkdirTemp("", "provider") // the server's user cannot enter the parent of t.TempDir
	p.check(cmp.Or(err, os.Chmod(p.data, 0o711)))
	p.start()
	t.Cleanup(func() {
		if p.stop(syscall.SIGTERM); t.Failed() {
			t.Logf("log of mesh-%s:\n%s", provision, p.log)
		}
		os.RemoveAll(p.data)
	})
	return p
}

func (p *provider) command(args ...string) *exec.Cmd {
	cmd := exec.Command(p.program, args...)
	cmd.Env = append(os.Environ(), "MESH_PROVIDER_DATA="+p.data, "PATH=/usr/sbin:"+os.Getenv("PATH"))
	return cmd
}

func (p *provider) start() {
	flags := map[string][]string{"redis": {"--listen=127.0.0.1:" + p.port}, "mysql": {"--address=127.0.0.1", "--port=" + p.port, "--buffer-pool=8"}}
	cmd := p.command(append([]string{"serve", "--grants", p.grants}, flags[p.provision]...)...)
	cmd.Stderr = p.log
	p.check(cmd.Start())
	p.stop = func(signal syscall.Signal) {
		_ = cmd.Process.Signal(signal)
		if err := cmd.Wait(); err != nil && signal != syscall.SIGKILL {
			p.t.Errorf("mesh-%s exited with an error: %v", p.provision, err)
		}
	}
}

func (p *provider) grant(module string, serial int) login {
	p.t.Helper()
	l := newLogin(module, "n1", serial)
	l.Provision, l.Password = p.provision, "password-of-"+l.User
	p.request(l.file, l.Grant, "")
	return l
}

// send runs a script with the server's own client, and returns its output, including any errors.
func (p *provider) send(l login, script string) string {
	cmd := exec.Command("mariadb", "--no-defaults", "--protocol=tcp", "--host=127.0.0.1", "--port="+p.port, "--user="+l.User, "--password="+l.Password,
		"--batch", "--skip-column-names", "--default-character-set=utf8mb4", l.Database)
	if p.provision == "redis" {
		credential := schema.Credential{Host: "127.0.0.1", User: l.User, Password: l.Password, Database: "0"}
		credential.Port, _ = strconv.Atoi(p.port)
		cmd = exec.Command("redis-cli", "--no-auth-warning", "-u", credential.ConnectionURL("redis"))
	}
	cmd.Stdin = strings.NewReader(script + "\n")
	out, _ := cmd.CombinedOutput()
	return strings.Join(strings.Fields(string(out)), " ")
}

func (p *provider) want(l login, script, want string) {
	p.t.Helper()
	if got := p.send(l, script); got != want {
		p.t.Fatalf("%s: %s = %q, want %q", l.User, script, got, want)
	}
}

func (p *provider) wantRefused(l login, script, refusal string) {
	p.t.Helper()
	if got := p.send(l, script); !strings.Contains(got, refusal) {
		p.t.Errorf("%s: %s = %q, want %q", l.User, script, got, refusal)
	}
}

func (p *provider) await(l login, script, want string) {
	p.t.Helper()
	p.eventually(script, func() error {
		if got := p.send(l, script); !strings.Contains(got, want) {
			return fmt.Errorf("output = %q, want %q", got, want)
		}
		return nil
	})
}

func (p *provider) tryTool(stdin string, args ...string) (string, error) {
	var stderr strings.Builder
	cmd := p.command(args...)
	cmd.Stdin, cmd.Stderr = strings.NewReader(stdin), &stderr
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("%s: %w: %s", args, err, &stderr)
	}
	return string(out), err
}

// tool runs a step twice, as the host may.
func (p *provider) tool(stdin string, args ...string) (out string) {
	p.t.Helper()
	for range 2 {
		var err error
		out, err = p.tryTool(stdin, args...)
		p.check(err)
	}
	return out
}

// dialect has the scripts with which checkLifecycle stores and reads one value.
type dialect struct {
	set                func(value string) string
	get, empty, denied string // denied is part of the response to a wrong login
}

// checkLifecycle takes shop's database, whose value is "first", through a restore, reverts, a crash, a rotation and a drop.
func (p *provider) checkLifecycle(shop login, d dialect) {
	wantValue := func(value string) {
		p.t.Helper()
		p.await(shop, d.get, value) // Redis refuses commands while it loads
	}
	set := func(value string) {
		p.t.Helper()
		p.send(shop, d.set(value))
		p.want(shop, d.get, value)
	}
	dump := p.tool("", "dump", "shop")
	set("second")
	if _, err := p.tryTool(dump[:len(dump)-20], "stage", "shop", "r0"); err == nil {
		p.t.Error("staging a truncated dump succeeded, want an error")
	}
	p.tool("", "revert", "shop", "r0")
	p.tool(dump, "stage", "shop", "r1")
	p.want(shop, d.get, "second")
	p.tool("", "swap", "shop", "r1")
	wantValue("first")
	set("third")
	if kept := p.tool("", "revert", "shop", "r1", "mesh_reverted_r1"); !strings.HasSuffix(kept, "mesh_reverted_r1") {
		p.t.Errorf("revert printed %q, want the place of the new data", kept)
	}
	wantValue("second")
	p.tool(dump, "stage", "shop", "r2")
	p.tool("", "swap", "shop", "r2")
	p.tool("", "commit", "shop", "r2")
	p.tool("", "revert", "shop", "r2") // has nothing left to return to
	wantValue("first")

	set("fourth")
	p.stop(syscall.SIGKILL)
	p.start()
	wantValue("fourth")

	next := p.grant("shop", 2)
	p.check(os.Remove(filepath.Join(p.grants, shop.file)))
	p.await(shop, d.get, d.denied)
	p.want(next, d.get, "fourth")

	drop := map[string]any{"owner": "shop", "database": "shop", "expires": time.Now().Add(time.Hour).Unix()}
	p.request("shop.drop", drop, "still has a grant")
	p.check(cmp.Or(os.Remove(filepath.Join(p.grants, "shop.drop")), os.Remove(filepath.Join(p.grants, next.file))))
	p.await(next, d.get, d.denied)
	p.tool("", "dump", "shop") // needs no login
	drop["owner"] = "blog"
	p.request("shop.drop", drop, "does not belong to module blog")
	drop["owner"] = "shop"
	p.request("shop.drop", drop, "")
	p.check(os.Remove(filepath.Join(p.grants, "shop.drop")))

	lost := newLogin("shop", "n1", 3)
	lost.Create = schema.CreateNever
	p.request(lost.file, lost.Grant, "--provision "+p.provision+" --empty")
	p.check(os.Remove(filepath.Join(p.grants, lost.file)))
	p.wantRefused(p.grant("shop", 1), d.get, d.empty)
}

func TestRedisIsolatesAndRestoresDatabases(t *testing.T) {
	t.Parallel()
	p := startProvider(t, "redis")
	shop, blog := p.grant("shop", 1), p.grant("blog", 1)
	p.want(shop, "SET value first\nSELECT 3\nSET other x", "OK OK OK")
	p.want(blog, "DBSIZE\nSELECT 3\nDBSIZE\nFLUSHALL\nSELECT 0\nSET value blog", "0 OK 0 OK OK OK")
	p.want(shop, "GET value\nSELECT 3\nGET other", "first OK x")
	for _, command := range []string{"CONFIG SET maxmemory 1", "SHUTDOWN", "ACL SETUSER default on nopass", "REPLICAOF NO ONE", "SAVE"} {
		p.wantRefused(blog, command, "NOPERM")
	}
	p.wantRefused(blog, "AUTH "+shop.User+" "+shop.Password, "WRONGPASS")
	p.wantRefused(blog, "AUTH default anything", "WRONGPASS")
	stranger := shop
	stranger.Password = blog.Password
	p.wantRefused(stranger, "GET value", "NOAUTH")

	for _, hello := range []string{"AUTH " + shop.Password, "HELLO 3 AUTH " + shop.User + " " + shop.Password, "HELLO 2 SETNAME a AUTH default " + shop.Password} {
		conn, err := net.Dial("tcp", "127.0.0.1:"+p.port)
		p.check(err)
		fmt.Fprintf(conn, "%s\r\nGET value\r\nQUIT\r\n", hello)
		if got, err := io.ReadAll(conn); !strings.HasSuffix(string(got), "first\r\n+OK\r\n") {
			t.Errorf("after %s: response = %q, %v; want the value", hello, got, err)
		}
		conn.Close()
	}

	p.checkLifecycle(shop, dialect{
		set: func(value string) string { return "MULTI\nSET value " + value + "\nINCR writes\nEXEC" },
		get: `EVAL "return redis.call('GET', 'value') or 'no value'" 0`, empty: "no value", denied: "WRONGPASS",
	})
	p.want(blog, "GET value", "blog")
	p.checkKeyspaceEvents(blog)
}

func TestMySQLIsolatesAndRestoresDatabases(t *testing.T) {
	t.Parallel()
	p := startProvider(t, "mysql")
	shop, blog := p.grant("shop", 1), p.grant("my-blog", 1)
	p.want(shop, `
CREATE TABLE parents (id int PRIMARY KEY); INSERT INTO parents VALUES (1);
CREATE TABLE t (value text, shout text, parent int REFERENCES parents (id), picture blob);
CREATE FUNCTION same(v text) RETURNS text DETERMINISTIC RETURN v;
CREATE TRIGGER shouting BEFORE UPDATE ON t FOR EACH ROW SET NEW.shout = UPPER(NEW.value);
CREATE VIEW v AS SELECT same(value) AS value FROM t WHERE BINARY shout = UPPER(value) AND picture = 0x00ff0a;
CREATE EVENT tidy ON SCHEDULE EVERY 1 DAY DO DELETE FROM parents WHERE id > 1;
INSERT INTO t VALUES ('first', 'FIRST', 1, 0x00ff0a);`, "")
	p.want(blog, "CREATE TABLE t AS SELECT '🐘' AS value; SHOW DATABASES", "information_schema my-blog")
	for _, statement := range []string{"SELECT * FROM shop.t", "DROP DATABASE shop", "TRUNCATE shop.t", "SELECT * FROM mysql.user", "SHUTDOWN", "CREATE USER x"} {
		p.wantRefused(blog, statement, "denied")
	}

	// The view needs the function and the trigger, so each step shows that they exist and have a definer that works.
	p.checkLifecycle(shop, dialect{
		set: func(value string) string { return "UPDATE t SET value = '" + value + "'" },
		get: "SELECT value FROM v", empty: "doesn't exist", denied: "ccess denied",
	})
	p.want(blog, "CREATE VIEW v AS SELECT value FROM t", "")
	p.tool(p.tool("", "dump", "my-blog"), "stage", "my-blog", "r3")
	p.want(blog, "DROP TABLE t", "") // the broken view must prevent neither a restore point nor the restore
	p.tool("", "dump", "my-blog")
	p.tool("", "swap", "my-blog", "r3")
	p.want(blog, "SELECT value FROM v", "🐘")
	for _, user := range []string{"root", "mysql", "mesh:my-blog"} { // these have no password, and are only for the socket
		p.wantRefused(login{Grant: schema.Grant{User: user, Database: "my-blog"}}, "SELECT 1", "ccess denied")
	}
	system := newLogin("mysql", "n1", 1)
	p.request(system.file, system.Grant, "mesh database use mysql mysql_db --provision mysql --empty")
	p.want(blog, "SET time_zone = 'UTC'; SELECT CONVERT_TZ('2026-06-01 12:00', 'UTC', 'Europe/Berlin'), CONVERT_TZ('2026-01-01 00:00', 'UTC', 'Europe/Paris')",
		"2026-06-01 14:00:00 2026-01-01 01:00:00")
	p.checkExtraDatabases(blog)
}

func TestLongMySQLRestoresALargeRow(t *testing.T) {
	t.Parallel()
	p := startProvider(t, "mysql")
	shop := p.grant("shop", 1)
	p.want(shop, "CREATE TABLE t (file longblob); INSERT INTO t VALUES (REPEAT(0xff, 40000000))", "")
	p.tool(p.tool("", "dump", "shop"), "stage", "shop", "r1")
	p.want(shop, "DROP TABLE t", "")
	p.tool("", "swap", "shop", "r1")
	p.want(shop, "SELECT file = REPEAT(0xff, 40000000) FROM t", "1")
}

func TestProviderIsUnhealthyWhileItCannotConnect(t *testing.T) {
	t.Parallel()
	for provision, flags := range map[string]func(port string) []string{
		"redis": func(port string) []string { return []string{"check", "--listen=127.0.0.1:" + port} },
		"mysql": func(string) []string { return []string{"check"} },
	} {
		p := startProvider(t, provision)
		p.grant("shop", 1)
		if _, err := p.tryTool("", flags(p.port)...); err != nil {
			t.Errorf("%s: health check of a working server: %v", provision, err)
		}
		p.check(filepath.WalkDir(p.data, func(name string, entry os.DirEntry, _ error) error {
			if entry != nil && entry.Type()&os.ModeSocket != 0 { // the port stays open
				return os.Remove(name)
			}
			return nil
		}))
		if provision == "redis" { // each database has its own server
			if _, err := p.tryTool("", flags(p.port)...); err != nil {
				t.Errorf("one unreachable database makes mesh-redis unhealthy: %v", err)
			}
			p.stop(syscall.SIGTERM)
			p.stop = func(syscall.Signal) {}
		}
		if _, err := p.tryTool("", flags(p.port)...); err == nil {
			t.Errorf("%s: the health check passes although the server is unreachable", provision)
		}
	}
}

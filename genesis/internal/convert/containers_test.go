//go:build packages

package convert

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/install/carried"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/registry/registrytest"
)

func TestMain(m *testing.M) { testenv.Run(m, registrytest.Leaks()) }

// realServer describes how the test uses one module's server.
type realServer struct {
	Plan
	image                func(carried.System) carried.Maker
	client               string // a shell command that runs the statements in $0
	fill, write, read    string
	killsBefore, killsIn []string // log messages during the preparation and during the switch
}

const shopRedis = "/var/lib/mesh/mesh-redis/data/databases/shop"

var realServers = []realServer{
	{
		Plan: Plan{"postgres", "15", "17"}, image: func(s carried.System) carried.Maker { return s.Postgres },
		client: `echo "$0" | psql -XqAt -v ON_ERROR_STOP=1 -U postgres`,
		fill: `CREATE EXTENSION pg_trgm; CREATE COLLATION german (provider = icu, locale = 'de');
CREATE TABLE t (v text COLLATE "und-x-icu"); INSERT INTO t SELECT chr(i) FROM generate_series(33, 13000) i;
CREATE INDEX ON t (v); CREATE INDEX ON t (lower(v) COLLATE german); CREATE INDEX ON t USING gin (v gin_trgm_ops);
CREATE DATABASE "odd='name" TEMPLATE template0 LOCALE_PROVIDER icu ICU_LOCALE 'en'; ALTER DATABASE "odd='name" SET default_transaction_read_only = on;
CREATE DATABASE mesh; ALTER SYSTEM SET work_mem = '5MB'`,
		write: "INSERT INTO t VALUES (random())",
		read: `SELECT count(*), md5(string_agg(v, '' ORDER BY v COLLATE "C")), current_setting('work_mem') FROM t;
BEGIN; CREATE EXTENSION amcheck; SELECT bt_index_check('t_v_idx', true), bt_index_check('t_lower_idx', true); ROLLBACK`,
		killsBefore: []string{"ready to accept", "Creating dump of database schemas", "Copying user relation files", "indexes of postgres"},
		killsIn:     []string{"moved global from data", string(MovingIn), "moved global from new"},
	},
	{
		Plan: Plan{"mesh-mysql", "10.11", "11.8"}, image: func(s carried.System) carried.Maker { return s.Providers()[1] },
		client: `mariadb -N --socket=$MESH_PROVIDER_DATA/server/mariadb.sock -e "$0"`,
		fill:   "CREATE DATABASE shop; CREATE TABLE shop.t (v varchar(40), KEY (v)) CHARSET utf8mb4; USE shop; INSERT INTO t SELECT md5(seq) FROM seq_1_to_1000",
		write:  "INSERT INTO shop.t VALUES (rand())",
		read: "USE shop; SELECT count(*), sum(crc32(v)) FROM t; CHECK TABLE t; " +
			"CREATE TEMPORARY TABLE later (v text) CHARSET utf8mb4; SELECT * FROM t JOIN later USING (v)",
		killsBefore: []string{"ready for connections", "Phase 4"},
		killsIn:     []string{"moved server from data", "moved server from new"},
	},
	{
		Plan: Plan{"mesh-redis", "7.0", "8.0"}, image: func(s carried.System) carried.Maker { return s.Providers()[0] },
		client: `redis-cli -e --no-auth-warning -s $MESH_PROVIDER_DATA/sockets/40000/redis.sock --user mesh:admin --pass secret $0`,
		fill:   "RPUSH queue first", write: "RPUSH queue job", read: "LRANGE queue 0 -1",
		killsBefore: []string{"Ready to accept"},
		killsIn:     []string{"moved databases from data", "moved databases from new"},
	},
}

// The old servers are this machine's, which must run Debian 12. MESH_TEST_SYSROOT may name the output of scripts/sysroot.
func TestRealServersSurviveAKillAtEachStep(t *testing.T) {
	release := carried.System{Root: os.Getenv("MESH_TEST_SYSROOT"), Arch: runtime.GOARCH}
	if release.Root == "" {
		release.Root = t.TempDir()
		if out, err := exec.Command("../../../scripts/sysroot", release.Arch, release.Root).CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
	}
	for _, s := range realServers {
		t.Run(s.Module, func(t *testing.T) {
			t.Parallel()
			c := newContainer(t, s, release)
			c.start(c.old)
			c.send(s.fill)
			c.start(c.transition) // after a kill, so it must recover
			for _, at := range append(s.killsBefore, string(Preparing)) {
				c.changeKeepingData(s.To, s.From, at)
			}
			if s.Module == "postgres" {
				c.checkPostgresExplainsFailure()
			}
			before := c.changeKeepingData(s.To, s.To, append(append([]string{string(MovingOut)}, s.killsIn...), "recording version")...)
			c.start(c.old)
			c.await("the old image refuses the data", func() bool { return c.docker("inspect", "-f", "{{.RestartCount}}", c.id) != "0" })
			c.start(c.next)
			c.wantData(before)

			c.send(s.write)
			c.start(c.transition)
			if s.Module == "postgres" {
				c.send("CREATE EXTENSION vector; \\connect mesh \\\\ CREATE TABLE generations AS SELECT 7")
				c.changeKeepingData(s.From, s.To, "copying the controller's database")
				c.send("CREATE DATABASE newer")
				if status := c.change(s.From, s.To); !strings.Contains(status.Error, "databases newer:") {
					t.Errorf("error = %q, want one that names only the new database", status.Error)
				}
				c.send("DROP DATABASE newer")
			}
			c.change(s.From, s.From, "from data", "from "+s.From)
			c.start(c.old)
			c.wantData(before)
			if s.Module == "postgres" {
				if got := c.send("\\connect mesh \\\\ TABLE generations"); got != "7" {
					t.Errorf("the controller's table after the revert = %q, want 7", got)
				}
			}
			c.docker(append([]string{"exec", c.id}, s.DeleteOldDataCommand()...)...)
			if _, err := os.Stat(filepath.Join(c.data, workDirectory)); !errors.Is(err, os.ErrNotExist) {
				t.Errorf("the old data was not deleted: %v", err)
			}
			c.wantData(before)
		})
	}
}

func (c *container) checkPostgresExplainsFailure() {
	c.send("CREATE TABLE obstacle (a aclitem)")
	if status := c.change(c.To, c.From); !strings.Contains(status.Error, "public.obstacle.a") {
		c.Errorf("error = %q, want the column that pg_upgrade refuses", status.Error)
	}
	c.send("DROP TABLE obstacle")
}

// container runs one data directory on changing images, with the restart policy of a host.
type container struct {
	*testing.T
	realServer
	old, next, transition string
	data, control, id     string
	requests              int
}

func newContainer(t *testing.T, s realServer, release carried.System) *container {
	c, store := &container{T: t, realServer: s, data: t.TempDir(), control: t.TempDir()}, registrytest.Start(t)
	client := store.Client(t)
	images, err := carried.Make(t.Context(), t.TempDir(), s.image(carried.System{}), s.image(release))
	must(t, err)
	for _, image := range images {
		must(t, client.PushLayoutPlatform(t.Context(), image.Dir, image.LocalName()))
	}
	in := ImageInputs{Old: images[0].LocalName(), New: images[1].LocalName(), Program: testenv.Program(t, "testdata/killable"), TempDir: t.TempDir()}
	must(t, s.PushImage(t.Context(), client, in, "local.mesh/transition:1"))

	proxy, err := registry.NewProxy("127.0.0.1:0", nil)
	must(t, err)
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan error)
	go func() { ended <- proxy.Serve(ctx) }()
	defer func() { stop(); <-ended }()
	must(t, proxy.Update(store.Config()))
	pull := func(name string) string {
		image, err := client.Mirror(ctx, name, nil, "modules/test/server")
		must(t, err)
		reference := c.docker("pull", "-q", proxy.Address()+"/modules/test/server@"+image.Digest)
		t.Cleanup(func() { c.docker("rmi", reference) })
		return reference
	}
	c.old, c.next, c.transition = pull(in.Old), pull(in.New), pull("local.mesh/transition:1")
	if s.Module == "mesh-redis" {
		c.docker("run", "--rm", "-v", c.data+":"+servers[s.Module].data, c.old, "sh", "-ec",
			`mkdir -p $0/live; chown 40000 $0/live; echo '{"uid": 40000, "password": "secret"}' >$0/identity.json`, shopRedis)
	}
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(c.docker("logs", "--tail=40", c.id))
		}
		c.docker("rm", "-f", c.id)
	})
	return c
}

func (c *container) tryDocker(args ...string) (string, error) {
	out, err := exec.Command("docker", append([]string{"-H", testenv.Engine(c.T)}, args...)...).CombinedOutput()
	if err != nil {
		err = fmt.Errorf("docker %q: %w: %s", args, err, out)
	}
	return strings.TrimSpace(string(out)), err
}

func (c *container) docker(args ...string) string {
	c.Helper()
	out, err := c.tryDocker(args...)
	must(c.T, err)
	return out
}

func (c *container) await(description string, condition func() bool) {
	c.Helper()
	for deadline := time.Now().Add(3 * time.Minute); !condition(); time.Sleep(300 * time.Millisecond) {
		if time.Now().After(deadline) {
			c.Fatalf("timed out: %s", description)
		}
	}
}

// start kills the container, and replaces it.
func (c *container) start(image string) {
	if c.id != "" {
		c.docker("rm", "-f", c.id)
	}
	data := servers[c.Module].data
	args := []string{"run", "-d", "--restart=always", "--network=none", "-v", c.data + ":" + data, "-v", c.control + ":/control"}
	if c.Module == "postgres" {
		args = append(args, "-e", "POSTGRES_PASSWORD=secret", image, "postgres")
	} else {
		args = append(args, "-v", testenv.Program(c.T, "../../../cmd/"+c.Module)+":/provider:ro", "-e", "MESH_PROVIDER_DATA="+data, "--tmpfs=/grants",
			"--read-only="+strconv.FormatBool(c.Module == "mesh-redis"), "--entrypoint=/provider", image, "serve", "--grants=/grants")
	}
	c.id = c.docker(args...)
}

// send waits for the server, and returns the output of statements, including any warnings.
func (c *container) send(statements string) string {
	c.Helper()
	c.await("the server responds", func() bool {
		_, err := c.tryDocker("exec", c.id, "sh", "-c", c.client, "SELECT 0")
		return err == nil
	})
	return c.docker("exec", c.id, "sh", "-c", c.client, statements)
}

func (c *container) wantData(want string) {
	c.Helper()
	if got := c.send(c.read); got != want {
		c.Fatalf("data = %q, want %q", got, want)
	}
}

func (c *container) changeKeepingData(target, want string, kills ...string) (data string) {
	c.Helper()
	c.send(c.write)
	data = c.send(c.read)
	c.change(target, want, kills...)
	c.wantData(data)
	return data
}

// change requests a version, and has the container killed at each of the log messages in turn.
func (c *container) change(target, want string, kills ...string) (status Status) {
	c.Helper()
	c.send("SELECT 0")
	c.requests++
	control, id := filepath.Join(c.control, "kill-at"), strconv.Itoa(c.requests)
	must(c.T, os.WriteFile(control, []byte(strings.Join(kills, "\n")), 0o600))
	c.docker("restart", c.id) // resets the engine's backoff
	c.send("SELECT 0")
	out, _ := c.tryDocker(append([]string{"exec", c.id}, RequestCommand(id, target)...)...) // it may be killed with the container
	c.await("the request ends", func() bool {
		text, err := c.tryDocker(append([]string{"exec", c.id}, StatusCommand()...)...)
		status = Status{}
		return err == nil && json.Unmarshal([]byte(text), &status) == nil && status.Step == Idle
	})
	missed, err := os.ReadFile(control)
	must(c.T, err)
	if status.Request != id || status.Version != want || len(missed) > 0 {
		c.Fatalf("status = %+v, want version %s; kills not reached: %q; the request printed %q", status, want, missed, out)
	}
	return status
}

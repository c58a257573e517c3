package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
)

// vaultCompose takes a version. Like many applications, the service refuses data that was written with another key.
const vaultCompose = `services:
  web:
    image: local.mesh/busybox:1
    command:
      - sh
      - -ec
      - |
        key=$$(echo "$$APP_KEY" | sha256sum)
        [ -e /data/key ] || echo "$$key" >/data/key
        [ "$$(cat /data/key)" = "$$key" ]
        touch /data/index.html; exec httpd -f -p 8080 -h /data
    environment: {APP_KEY: "${SERVICE_PASSWORD_APPKEY}", STRIPE_KEY: "${STRIPE_KEY:-}", VERSION: %s}
    stop_signal: SIGKILL
    ports: ["8080:8080"]
    volumes: ["store:/data"]
volumes:
  store:
`

// ordersModule takes a name and a migration.
const ordersModule = `{
  "name": %q, "requires": [{"name": "postgresql"}],
  "artifacts": {"psql": {"kind": "upstream", "reference": "local.mesh/postgres:installed"}},
  "resources": [
    {"id": "migrate", "type": "job", "when": "release", "artifact": "psql", "command": ["sh", "-c", "psql \"$DATABASE_URL\" -c \"$SQL\""],
     "env": {"DATABASE_URL": "${provision.postgresql.url}", "SQL": %[2]q}},
    {"id": "app", "type": "container", "artifact": "psql", "command": ["sleep", "864000"], "stop-signal": "SIGKILL",
     "env": {"DATABASE_URL": "${provision.postgresql.url}", "SQL": %[2]q}}
  ]
}`

// undoneApp is a launched directory whose operator makes mistakes.
type undoneApp struct {
	testMesh
	name, dir string
}

// newUndoneApp removes any backup target that an earlier test has left.
func newUndoneApp(l testMesh, name string) undoneApp {
	a := undoneApp{l, name, filepath.Join(l.t.TempDir(), name)}
	mustSucceed(l.t, os.Mkdir(a.dir, 0o755))
	if !strings.HasPrefix(l.mustRun("mesh", "backup", "status"), "no backup target") {
		l.mustRun("mesh", "backup", "target", "--remove", "-y")
	}
	return a
}

// run runs a shell command in the module's directory, with its name in $APP, and returns all that it printed.
func (a undoneApp) run(line string) string {
	a.t.Helper()
	out := a.mustRun("sh", "-ec", `exec 2>&1; cd "$1"; APP=$2; `+line, "sh", a.dir, a.name)
	if _, isTest := a.t.(*testing.T); isTest {
		a.t.Logf("$ %s\n%s", line, out)
	}
	return out
}

func (a undoneApp) write(file, format string, args ...any) {
	mustSucceed(a.t, os.WriteFile(filepath.Join(a.dir, file), fmt.Appendf(nil, format, args...), 0o644))
}

func (a undoneApp) remove() {
	if out, err := a.tryRun("mesh", "rm", a.name, "--delete-data", "--no-backup", "--confirm", a.name); err != nil {
		a.t.Errorf("remove %s: %v\n%s", a.name, err, out)
	}
	_, _ = a.tryRun("mesh", "backup", "erase", a.name, "-y") // it may have no point
}

// mistake runs a command, and returns the one that it has printed to undo it.
func (a undoneApp) mistake(line string) string {
	a.t.Helper()
	printed := regexp.MustCompile(`(?m)^to undo: (.+)$`).FindAllStringSubmatch(a.run(line), -1)
	if len(printed) != 1 {
		a.t.Fatalf("%s printed the commands %q, want one", line, printed)
	}
	return printed[0][1]
}

func (a undoneApp) wantInside(script, want string) {
	a.t.Helper()
	if got := a.mustRun("mesh", "exec", a.name, "--", "sh", "-ec", script); got != want {
		a.t.Errorf("%s = %q, want %q", script, got, want)
	}
}

func (a undoneApp) launchVault() {
	a.write("compose.yaml", vaultCompose, "one")
	a.run("mesh launch -y")
	a.wantInside("echo monday >/data/index.html", "")
}

func (a undoneApp) launchOrders(rows string) {
	a.write("module.json", ordersModule, a.name, "CREATE TABLE IF NOT EXISTS orders (n int, note text)")
	a.run("mesh launch -y")
	a.wantInside(`psql -q "$DATABASE_URL" -c "INSERT INTO orders `+rows+`"`, "")
}

const countOrders = `psql -At "$DATABASE_URL" -c 'SELECT count(*) FROM orders'`

func TestLongPrintedCommandUndoesAMigrationAWrongRestoreAndADrop(t *testing.T) {
	a := newUndoneApp(sharedMesh(t), "undo-orders")
	defer a.remove()
	a.launchOrders("SELECT generate_series(1, 500)")

	a.write("module.json", ordersModule, a.name, "DROP TABLE orders; CREATE TABLE orders (n int)")
	undoMigration := a.mistake("mesh deploy $APP -y")
	a.wantInside(countOrders, "0")
	if plan := a.run("! mesh rollback $APP"); !strings.Contains(plan, undoMigration) {
		t.Errorf("the plan of a rollback lacks %q", undoMigration)
	}
	a.run(undoMigration + " -y")
	a.wantInside(countOrders, "500")
	a.wantInside(`echo "${SQL%% *}"`, "CREATE")

	a.wantInside(`psql -q "$DATABASE_URL" -c 'INSERT INTO orders VALUES (501)'`, "")
	undoRestore := a.mistake(strings.TrimSuffix(undoMigration, " --with-version") + " -y")
	a.wantInside(countOrders, "500")
	a.run(undoRestore + " -y")
	a.wantInside(countOrders, "501")

	a.run("mesh rm $APP -y")
	a.run(a.mistake("mesh database drop $APP -y") + " -y")
	a.wantInside(countOrders, "501")
	a.run(a.mistake("mesh rm $APP --delete-data --confirm $APP") + " -y")
	a.wantInside(countOrders, "501")
}

func TestLongPrintedCommandUndoesARemoval(t *testing.T) {
	a := newUndoneApp(meshWithIngress(t), "undo-vault")
	defer a.remove()
	a.launchVault()
	a.run("mesh domain add $APP safe.localhost; mesh config set $APP STRIPE_KEY=example; mesh deploy $APP -y")
	a.write("compose.yaml", vaultCompose, "two")
	a.run("mesh deploy $APP -y; mesh rollback $APP -y")

	a.run(a.mistake("mesh rm $APP --delete-data --confirm $APP") + " -y")
	a.wantInside("echo $VERSION $STRIPE_KEY", "one example")
	if page := a.mustRun("curl", "https://safe.localhost:"+strconv.Itoa(httpsPort)); page != "monday" {
		t.Errorf("page = %q, want monday", page)
	}

	a.run("mesh rm $APP -y")
	a.waitFor("the volume is unused", func() bool { return strings.Contains(a.mustRun("mesh", "volume", "ls", a.name), "unused") })
	a.run(a.mistake("mesh volume rm $APP/store -y") + " -y")
	a.run("mesh deploy $APP -y")
	a.wantInside("cat /data/index.html", "monday")

	a.run("mesh backup ls $APP; mesh backup erase $APP -y")
	a.waitFor("the node has no restore point", func() bool {
		points, err := os.ReadDir(nodePath("/state/restore-points"))
		if err != nil {
			t.Fatal(err)
		}
		return !slices.ContainsFunc(points, func(point os.DirEntry) bool { return strings.HasPrefix(point.Name(), a.name+".") })
	})
}

func TestLongPrintedCommandUndoesTheRemovalOfAnEnvironment(t *testing.T) {
	newUndoneApp(sharedMesh(t), "memoir").runScript("undo_environment")
}

// timeDeploys returns the medians of deploys of a new config, by default and with --no-backup.
func (a undoneApp) timeDeploys(rounds int) (with, without time.Duration) {
	var took [2][]time.Duration
	for i := range 2 * rounds {
		a.run(fmt.Sprintf("mesh config set $APP ROUND=%d --plain", time.Now().UnixNano()))
		started := time.Now()
		a.run("mesh deploy $APP --keep-build -y --no-backup=" + strconv.FormatBool(i%2 == 1))
		took[i%2] = append(took[i%2], time.Since(started))
	}
	return medianDuration(took[0]), medianDuration(took[1])
}

func medianDuration(all []time.Duration) time.Duration {
	return slices.Sorted(slices.Values(all))[len(all)/2]
}

// BenchmarkRestorePoint measures what a restore point adds to a deploy with a release job and a database of 100 MB.
func BenchmarkRestorePoint(b *testing.B) {
	const rounds, target = 7, 1.5
	a := newUndoneApp(sharedMesh(b), "bench-orders")
	defer a.remove()
	a.launchOrders("SELECT n, md5(n::text) || md5((-n)::text) FROM generate_series(1, 1000000) n")
	var added, dumps []time.Duration
	for b.Loop() {
		for range rounds {
			with, without := a.timeDeploys(1)
			a.run("mesh backup erase $APP -y") // fails unless a point was written
			container, started := a.listContainers(a.name)[0].ID, time.Now()
			a.run("docker exec " + container + ` sh -c 'pg_dump "$DATABASE_URL"' >../dump`)
			added, dumps = append(added, with-without), append(dumps, time.Since(started))
		}
	}
	ratio := medianDuration(added).Seconds() / medianDuration(dumps).Seconds()
	b.Logf("added %v; pg_dump %v", added, dumps)
	b.ReportMetric(float64(medianDuration(added)), "ns/op")
	b.ReportMetric(ratio, "of-pg_dump")
	if ratio > target {
		b.Errorf("a restore point adds %.2f times a pg_dump, want at most %g", ratio, target)
	}
}

// BenchmarkStatelessDeploy compares a deploy with one that skips all planning of restore points.
func BenchmarkStatelessDeploy(b *testing.B) {
	const rounds, tolerance = 9, 1.1
	a := newUndoneApp(meshWithIngress(b), "bench-stateless")
	defer a.remove()
	a.write("index.html", "page")
	a.run("mesh launch -y")
	for b.Loop() {
		with, without := a.timeDeploys(rounds)
		ratio := with.Seconds() / without.Seconds()
		b.ReportMetric(float64(with), "ns/op")
		b.ReportMetric(ratio, "of-no-backup")
		if ratio > tolerance {
			b.Errorf("a stateless deploy takes %.2f of the time with --no-backup, want at most %g", ratio, tolerance)
		}
	}
}

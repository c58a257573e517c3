package e2e

import (
	"crypto/rand"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/test/testenv"
)

// diaryModule takes a name.
const diaryModule = `{
  "name": %q, "requires": [{"name": "postgresql", "databases": ["queue"]}],
  "artifacts": {"server": {"kind": "upstream", "reference": "local.mesh/busybox:1"}},
  "resources": [{
    "id": "server", "type": "container", "artifact": "server", "stop-signal": "SIGKILL",
    "command": ["sh", "-c", "echo private | tee /data/index.html; exec httpd -f -p 8080 -h /data"],
    "env": {"DATABASE_URL": "${provision.postgresql.url}"},
    "mounts": [{"volume": "pages", "target": "/data"}], "routes": [{"host": "%[1]s.localhost", "port": 8080}]
  }]
}`

func TestLongDeletedTenantLeavesNothingOnTheNode(t *testing.T) {
	l, unique := meshWithIngress(t), strings.ToLower(rand.Text()[:6]) // a tenant's name cannot be reused
	diary, other := newUndoneApp(l, "diary"+unique), newUndoneApp(l, "orders"+unique)
	diary.write("module.json", diaryModule, diary.name)
	diary.run("mesh launch --tenant $APP -y")
	other.write("module.json", ordersModule, other.name, "CREATE TABLE IF NOT EXISTS orders AS SELECT 1")
	other.run("mesh launch --tenant $APP -y; mesh config set $APP PENDING=1")
	defer other.remove()
	before := l.listContainers(other.name)[0].State.Pid
	serves := func() bool {
		page, _ := l.tryRun("curl", "https://"+diary.name+".localhost:"+strconv.Itoa(httpsPort))
		return page == "private"
	}
	wantOutput := func(line string, wanted ...string) {
		t.Helper()
		out := diary.run(line)
		for _, want := range wanted {
			if !strings.Contains(out, want) {
				t.Errorf("the output of %s lacks %q", line, want)
			}
		}
	}
	countDatabases := `psql -At "$DATABASE_URL" -c "SELECT count(*) FROM pg_database WHERE datname LIKE '` + diary.name + `%'"`
	wantOutput("mesh rm $APP --delete-data --dry-run", "removes the database "+diary.name+"__queue")
	wantOutput("! mesh tenant delete $APP --delete-data -y", "--confirm "+diary.name)
	l.waitFor("the diary serves", serves)

	diary.run("mesh tenant delete $APP -y")
	if left := l.listContainers(diary.name); len(left) > 0 || serves() {
		t.Errorf("containers = %v, serves = %t; want none, and no route", left, serves())
	}
	wantOutput("mesh doctor || true", "the deleted tenant "+diary.name, "the volume pages")
	other.wantInside(countDatabases, "2")

	wantOutput("mesh tenant delete $APP --delete-data --confirm $APP", diary.name+"__queue")
	other.wantInside(countDatabases, "0")
	if stored := diary.run("mesh registry retain --plan -o json"); strings.Contains(stored, `"modules/`+diary.name+`"`) {
		t.Errorf("the registry still has builds of %s:\n%s", diary.name, stored)
	}
	testenv.Eventually(t, 3*time.Minute, "the provider's next pass removes its receipt for the deletion", func() bool {
		_, err := os.Stat(nodePath("/var/lib/mesh/postgres/grants/receipts/" + diary.name + ".drop"))
		return os.IsNotExist(err)
	})
	if left := diary.run(`docker volume ls -q --filter name=$APP; find ` + nodePath("/") + ` -ignore_readdir_race -name "*$APP*"`); left != "" {
		t.Errorf("the node still has:\n%s", left)
	}
	other.wantInside(countOrders, "1")
	if after := l.listContainers(other.name)[0].State.Pid; after != before {
		t.Errorf("the other tenant's process = %d, want %d as before", after, before)
	}
}

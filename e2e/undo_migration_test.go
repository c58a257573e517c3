package e2e

import (
	"fmt"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/test/testenv"
)

// selfMigratingModule takes a name, and a migration that its start command applies to the database and writes to a volume.
const selfMigratingModule = `{
  "name": %q, "requires": [{"name": "postgresql"}],
  "artifacts": {"psql": {"kind": "upstream", "reference": "local.mesh/postgres:installed"}},
  "resources": [{
    "id": "app", "type": "container", "artifact": "psql", "user": "0", "stop-signal": "SIGKILL",
    "command": ["sh", "-ec", "psql \"$DATABASE_URL\" -c \"$SQL\"; echo \"$SQL\" >>/data/applied; touch /dev/ready; exec sleep 864000"],
    "env": {"DATABASE_URL": "${provision.postgresql.url}", "SQL": %q}, "mounts": [{"volume": "data", "target": "/data"}],
    "health": {"exec": ["test", "-e", "/dev/ready"], "timeout": 30, "window": 300}
  }]
}`

// The database has 10 MB, or 1 GB in make soak.
func TestSoakDroppedTableIsUndone(t *testing.T) {
	const drop = "DROP TABLE orders; CREATE TABLE orders (n int)"
	rows := testenv.Scale(20_000, 2_000_000)
	a := newUndoneApp(sharedMesh(t), "undo-table")
	defer a.remove()
	a.launchOrders(fmt.Sprintf("SELECT n, repeat(md5(n::text), 15) FROM generate_series(1, %d) n", rows))
	dropAndUndo := func(module string) {
		a.write("module.json", module, a.name, drop)
		undo := a.mistake("mesh deploy $APP --replace -y")
		a.wantInside(countOrders, "0")
		if plan := a.run("! mesh rollback $APP"); !strings.Contains(plan, undo) {
			t.Errorf("the plan of a rollback lacks %q", undo)
		}
		a.run(undo + " -y")
		a.wantInside(countOrders, fmt.Sprint(rows))
	}
	dropAndUndo(ordersModule)

	a.write("module.json", selfMigratingModule, a.name, "SELECT 1")
	a.run("mesh deploy $APP --replace --no-backup -y")
	dropAndUndo(selfMigratingModule)
	a.wantInside("sort -u /data/applied", "SELECT 1")
}

func TestLongPrintedCommandUndoesTheRemovalOfAStatelessModule(t *testing.T) {
	a := newUndoneApp(meshWithIngress(t), "undo-site")
	defer a.remove()
	a.write("index.html", "page")
	a.run("mesh launch -y; mesh domain add $APP returned.localhost; mesh config set $APP API_KEY=example; mesh deploy $APP -y")
	a.run(a.mistake("mesh rm $APP -y") + " -y")
	if page := a.mustRun("curl", fmt.Sprint("https://returned.localhost:", httpsPort)); page != "page" {
		t.Errorf("page = %q, want page", page)
	}
	if config := a.run("mesh config ls $APP"); !strings.Contains(config, "API_KEY") {
		t.Errorf("config = %q, want API_KEY", config)
	}
}

package lab

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/lab"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
)

const recoveryKey = "/tmp/recovery.key" // on m1

// The module ledger and its database server run on m3, whose data is destroyed. A soak uses more data, powers m3 off as
// well, and continues with a failed restore, a move, and a restore onto the emptied node.
func TestSoakRestoreOnAnotherNode(t *testing.T) {
	f := sharedFleet(t)
	soak := testenv.Scale(false, true)
	target := f.setBackupTarget()
	f.deployLedger()
	f.inLedger(fmt.Sprintf(`
psql -q $DATABASE_URL -c 'INSERT INTO entries (text) SELECT md5(random()::text) FROM generate_series(1, %d)'
mkdir /data/private && head -c %d /dev/urandom >/data/private/blob && ln -s private/blob /data/link && date >/receipts/first
chown -R 1234:1234 /data /receipts && chmod 710 /data/private`, testenv.Scale(1000, 500_000), testenv.Scale(1<<20, 200<<20)))
	want := f.ledgerChecksums()

	t.Log(f.runMesh("backup", "run"))
	f.inLedger(`psql -q $DATABASE_URL -c 'DELETE FROM entries' && date >/data/later`)
	f.runMesh("backup", "fetch", target, "--key-file", recoveryKey, "-o", "/tmp/mesh.backup", "-y")
	t.Log(f.runMesh("backup", "verify", "/tmp/mesh.backup", "--key-file", recoveryKey))

	f.destroyDataOnM3()
	if soak {
		f.must(f.m3.Kill())
		t.Cleanup(f.startM3)
		f.waitFor("m3 is unreachable", func() bool {
			_, err := f.tryRun(f.m1, "mesh", "backup", "restore", "ledger", "--dry-run")
			return err != nil && strings.Contains(err.Error(), "m3 is unreachable")
		})
	}
	t.Log(f.runMesh("backup", "restore", "ledger", "--to", "m2", "--provider", "postgres@m2", "-y"))
	f.assertLedger("m2", want)
	if !soak {
		return
	}

	f.startM3()
	f.inLedger("touch /data/broken")
	f.runMesh("backup", "run", "ledger")
	f.inLedger(`rm /data/broken && psql -q $DATABASE_URL -c "INSERT INTO entries (text) VALUES ('after the backup')"`)
	want = f.ledgerChecksums()
	f.assertMeshFails("restore of ledger failed: start ledger", "backup", "restore", "ledger", "-y")
	f.assertLedger("m2", want)

	t.Log(f.runMesh("move", "ledger", "--to", "m3", "--provider", "postgres@m3", "-y"))
	f.assertLedger("m3", want)

	f.destroyDataOnM3()
	f.runMesh("backup", "restore", "ledger", "--provider", "postgres@m3", "-y")
	f.assertLedger("m3", want)
}

// setBackupTarget returns a directory that all machines share, and removes the target after the test.
func (f fleet) setBackupTarget() string {
	f.Helper()
	target, err := os.MkdirTemp("/var", "mesh-lab-backups-") // the machines have their own /tmp and /var/tmp
	f.must(err)
	f.Cleanup(func() { f.must(os.RemoveAll(target)) })
	f.mustRun(f.m1, "sh", "-c", "mesh backup key --replace >"+recoveryKey)
	f.runMesh("backup", "target", target, "--key-file", recoveryKey)
	f.Cleanup(func() { f.runMesh("backup", "target", "--remove", "-y") })
	f.runMesh("backup", "schedule", "off", "--exclude", "asker,shop*,worker*") // other tests may have left these
	return target
}

// deployLedger deploys ledger and a database server on m3, and removes both after the test.
func (f fleet) deployLedger() {
	f.Helper()
	f.addRepository("ledger", nil)
	f.runMesh("build", "ledger")
	f.Cleanup(f.removeLedger)
	f.runMesh("database", "use", "ledger", "--provider", "postgres@m3", "--empty")
	f.runMesh("deploy", "ledger", "--exclude", "m1", "--exclude", "m2", "-y")
	f.runMesh("place", "ledger", "--exclude", "m1")
}

func (f fleet) removeLedger() {
	_, node, _ := strings.Cut(f.ledgerDatabase().Provider, "@")
	f.runMesh("assign", "postgres", "--node", node) // keeps it running for the drop
	f.runMesh("place", "ledger", "--replicas", "0")
	f.runMesh("push", "--behind", "-y")
	f.runMesh("database", "drop", "ledger", "-y")
	if node == "m3" { // the other tests use the one on m2
		f.runMesh("unassign", "postgres", "--node", node, "-y")
		f.runMesh("push", "--behind", "-y")
	}
	for _, m := range []*lab.Machine{f.m2, f.m3} {
		f.mustRun(m, "sh", "-ec", "rm -rf /var/lib/mesh/ledger; v=mesh."+m.Name+".ledger.files; docker volume rm -f $v || { docker rm mesh-hold.$v; docker volume rm $v; }")
	}
	f.mustRun(f.m3, "rm", "-rf", "/var/lib/mesh/postgres")
	f.waitAllApplied()
}

func (f fleet) ledgerDatabase() api.Database {
	f.Helper()
	var listed api.DatabaseListOut
	f.runMeshJSON(&listed, "database", "ls")
	databases := slices.DeleteFunc(listed.Databases, func(d api.Database) bool { return d.Module != "ledger" })
	if len(databases) != 1 {
		f.Fatalf("databases of ledger = %+v, want one", databases)
	}
	return databases[0]
}

func (f fleet) destroyDataOnM3() {
	f.Helper()
	f.mustRun(f.m3, "sh", "-ec", `
mesh-host stop
docker rm -f $(docker ps -aq --filter label=mesh.module=ledger) $(docker ps -aq --filter label=mesh.module=postgres)
docker volume rm mesh.m3.ledger.files
rm -rf /var/lib/mesh/ledger /var/lib/mesh/postgres/data
mesh-host run --detach`)
}

func (f fleet) startM3() {
	f.Helper()
	f.must(f.m3.Start(context.WithoutCancel(f.Context())))
	f.waitAllApplied()
}

func (f fleet) inLedger(script string) string {
	f.Helper()
	return f.runMesh("exec", "ledger/client", "--", "sh", "-ec", script)
}

// ledgerChecksums covers the rows, the sequence, and the content, owner and mode of each file.
func (f fleet) ledgerChecksums() string {
	f.Helper()
	return f.inLedger(`
psql -At $DATABASE_URL -c "SELECT count(*), md5(string_agg(id || text, '' ORDER BY id)), (SELECT last_value FROM entries_id_seq) FROM entries"
find /data /receipts -type f | sort | xargs sha256sum
find /data /receipts | sort | xargs stat -c '%N %u:%g %a'`)
}

// assertLedger checks that ledger and its database are on a node, with the given checksums and no leftovers.
func (f fleet) assertLedger(node, want string) {
	f.Helper()
	if got := f.ledgerChecksums(); got != want {
		f.Errorf("checksums on %s:\n%s\nwant:\n%s", node, got, want)
	}
	database := f.ledgerDatabase()
	if got, want := database.Provider+" "+strings.Join(database.Users, " "), "postgres@"+node+" ledger@"+node; got != want {
		f.Errorf("the database's provider and users = %q, want %q", got, want)
	}
	leftovers := f.mustRun(f.machine(node), "find", "/var/lib/mesh/ledger", "/var/lib/docker/volumes", "-maxdepth", "2", "-name", ".mesh-restore-*") +
		f.inLedger(`psql -At $DATABASE_URL -c "SELECT datname FROM pg_database WHERE datname LIKE 'mesh_re%'"`)
	if leftovers != "" {
		f.Errorf("the restore left behind: %s", leftovers)
	}
}

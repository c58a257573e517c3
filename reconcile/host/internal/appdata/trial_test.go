package appdata

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
)

func TestSQLiteCheckTellsDamageFromAMissingCollation(t *testing.T) {
	testenv.RequirePrivileges(t) // sqlite3 runs as another user, in a namespace
	const create = "CREATE TABLE t (a, b); CREATE INDEX i ON t (a); INSERT INTO t VALUES (1, 2), (3, 4);"
	redefine := func(index string) string {
		return `sqlite3 app '.dbconfig defensive off' "PRAGMA writable_schema = ON; UPDATE sqlite_master SET sql = 'CREATE INDEX i ON t (` + index + `)' WHERE name = 'i'"`
	}
	for change, want := range map[string]string{
		"true":                 "[] <nil>",
		"truncate -s 5000 app": "app: it is damaged",
		"sqlite3 one 'CREATE TABLE t (a); INSERT INTO t VALUES (1)'; truncate -s 5000 one":                             "one: it is damaged",
		"sqlite3 app '.dbconfig no_ckpt_on_close on' 'PRAGMA journal_mode = WAL; CREATE TABLE u (a)'; test -s app-wal": "[] <nil>",
		"touch PG_VERSION":           "not opened",
		redefine("b"):                "missing from index",
		redefine("a COLLATE custom"): "only the schema of app",
	} {
		restored := t.TempDir()
		prepare := exec.Command("sh", "-ec", "mkdir data; cd data; echo text >other.db; sqlite3 app '"+create+"'; "+change)
		prepare.Dir = restored
		if out, err := prepare.CombinedOutput(); err != nil {
			t.Fatalf("%s: %v: %s", change, err, out)
		}
		if got := fmt.Sprint(checkSQLiteFiles(t.Context(), restored, restored+"/work")); !strings.Contains(got, want) {
			t.Errorf("check after %s = %s, want %s", change, got, want)
		}
	}
}

func TestTrialWithoutRoomIsSkippedAndLeavesNothing(t *testing.T) {
	n := newNode(t, t.TempDir(), command.BackupPart{Kind: api.PartVolume, Name: "files", Bytes: 1 << 60})
	out, err := (&task{Runner: n.runner, BackupIn: n.in}).tryParts(t.Context())
	n.must(err)
	if left, _ := os.ReadDir(n.runner.StagingDir); len(out.Skipped) != 1 || len(out.Failed) > 0 || len(left) > 0 {
		t.Errorf("trial = %+v, leaving %v; want one skipped part, leaving nothing", out, left)
	}
}

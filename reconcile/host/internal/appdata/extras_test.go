package appdata

import (
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/protocol/stream"
	"github.com/mesh-control/mesh/reconcile/command"
)

const (
	withICU   = " TEMPLATE template0 LOCALE_PROVIDER icu ICU_LOCALE 'und'"
	firstWord = `SELECT min(x) FROM unnest(ARRAY['apple', 'Zoe']) x`
)

func TestRestoreCoversExtraDatabasesAndKeepsEachCollation(t *testing.T) {
	t.Parallel()
	n := newImportNode(t, "rails")
	n.in.Point = "point"
	n.sql("postgres", `CREATE DATABASE rails__queue OWNER rails`+withICU)
	n.sql("rails__queue", `SET ROLE rails; CREATE TABLE jobs AS SELECT 'saved' AS name`)
	n.do(command.BackupSave)

	// This is the state on a new server, for a module that now declares another extra database.
	n.sql("postgres", `DROP DATABASE rails__queue; ALTER DATABASE rails RENAME TO rails__cache; CREATE DATABASE rails OWNER rails`+withICU)
	if n.do(command.RestoreStage); len(n.notes) != 1 || !strings.Contains(n.notes[0], "rails__cache is not in the backup") {
		t.Errorf("notes = %q, want one about rails__cache", n.notes)
	}
	n.do(command.RestoreSwap)
	if main, queue := n.sql("rails", firstWord), n.sql("rails__queue", "SET ROLE rails; TABLE jobs; "+firstWord); main != "Zoe" || queue != "saved\napple" {
		t.Errorf("main = %q, queue = %q; want Zoe, and the saved job with apple", main, queue)
	}
	n.do(command.RestoreRevert)
	if got := n.sql("postgres", "SELECT datname FROM pg_database WHERE datname = 'rails__queue'"); got != "" {
		t.Errorf("the revert left the empty database %q, want none", got)
	}

	n.in.Point, n.in.Parts[0].Extras = "", nil
	_, err := n.upload("CREATE TABLE imported (a text);\n")
	n.must(err)
	n.do(command.RestoreStage, command.RestoreSwap, command.RestoreCommit)
	if got := n.sql("rails", "TABLE imported; "+firstWord); got != "apple" {
		t.Errorf("first word after an import = %q, want apple", got)
	}

	for extra, want := range map[string]string{"": "--database: cache", "queue": "it has cache"} {
		var notes strings.Builder
		grant := command.DatabaseGrant{Operation: command.DatabaseExport, Part: n.in.Parts[0], Extra: extra}
		err := n.runner.ServeDatabase(t.Context(), grant, stream.Stdio{Stdout: io.Discard, Stderr: &notes})
		if got := fmt.Sprint(&notes, err); !strings.Contains(got, want) {
			t.Errorf("export of %q printed %q, want %q", extra, got, want)
		}
	}

	n.sql("postgres", "DROP DATABASE rails")
	n.in.Point, n.in.Upload = "last", ""
	n.assertFails(command.BackupSave, "its extra databases cannot be saved")
}

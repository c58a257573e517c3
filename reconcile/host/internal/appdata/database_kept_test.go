package appdata

import (
	"encoding/json"
	"net/url"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
)

// newUnloadableDatabase returns a node with a database whose dump does not load, and its roles as the provider creates them.
func newUnloadableDatabase(t *testing.T, name string) *node {
	n := newNode(t, "", command.BackupPart{Kind: api.PartDatabase, Name: name})
	var err error
	n.server, err = url.Parse(testenv.Database(t))
	n.must(err)
	named := strings.NewReplacer("NAME", name).Replace
	n.sql("postgres", named(`
CREATE ROLE NAME; COMMENT ON ROLE NAME IS 'mesh database of shop';
CREATE ROLE NAME_login IN ROLE NAME; COMMENT ON ROLE NAME_login IS 'mesh login of shop';
CREATE DATABASE NAME OWNER NAME`))
	n.sql(name, named(`
SET ROLE NAME;
CREATE TABLE customer AS SELECT generate_series(1, 500) AS id;
CREATE TABLE booking (starts timestamptz CHECK (starts > now()));
INSERT INTO booking VALUES (now() + '1 microsecond');
GRANT SELECT ON booking TO NAME_login`))
	n.in.Run = name
	n.in.Point = name
	return n
}

func (n *node) wantRows(database, want string) {
	n.Helper()
	if got := n.sql(database, `SET ROLE `+database+`; SELECT count(*) FROM customer UNION ALL SELECT count(*) FROM booking`); got != want {
		n.Errorf("customers and bookings = %q, want %q", got, want)
	}
}

func (n *node) erasePoint(point string) {
	n.Helper()
	payload, err := json.Marshal(command.ErasePointIn{Module: n.in.Module, Point: point})
	n.must(err)
	_, err = n.runner.HandleErase(n.Context(), command.Order{Payload: payload})
	n.must(err)
}

func TestRemovalIsUndoneWithoutALoadableDump(t *testing.T) {
	t.Parallel()
	n := newUnloadableDatabase(t, "removed")
	n.in.KeepDatabases = true
	n.do(command.BackupSave)
	n.sql("postgres", `DROP DATABASE removed; DROP ROLE removed_login`)

	n.sql("postgres", `CREATE DATABASE removed OWNER removed`)
	n.in.Run = "unremoved"
	n.in.KeepDatabases = false
	n.do(command.RestoreStage)
	if notes := strings.Join(n.notes, "; "); !strings.Contains(notes, "violates check constraint") {
		t.Errorf("notes = %q, want the reason why the dump does not load", notes)
	}
	n.do(command.RestoreSwap, command.RestoreCommit)
	n.wantRows("removed", "500\n1")

	n.sql("postgres", `DROP DATABASE removed`)
	n.erasePoint("removed")
	left := n.sql("postgres", `SELECT datname FROM pg_database WHERE datname ~ 'removed' UNION SELECT rolname FROM pg_roles WHERE rolname ~ 'removed'`)
	if left != "" {
		t.Errorf("the erased point has left %q", left)
	}
}

func TestRestoreIsUndoneWithoutALoadableDump(t *testing.T) {
	t.Parallel()
	n := newUnloadableDatabase(t, "rewound")
	defer n.sql("postgres", `DROP DATABASE rewound WITH (FORCE); DROP ROLE rewound_login, rewound`) // the server is shared
	n.do(command.BackupSave)
	n.assertFails(command.RestoreStage, "violates check constraint") // and leaves an empty database to swap in
	n.in.KeepDatabases = true
	n.do(command.RestoreSwap, command.RestoreCommit, command.RestoreCommit)
	n.wantRows("rewound", "0\n0")
	if limit := n.sql("postgres", `SELECT datconnlimit FROM pg_database WHERE datname ~ '^mesh_kept__rewound'`); limit != "0" {
		t.Errorf("connection limit of the kept database = %q, want 0", limit)
	}
	n.do(command.RestoreRevert)

	n.in.Run = "unrewound"
	n.do(command.RestoreStage, command.RestoreSwap, command.RestoreCommit)
	n.wantRows("rewound", "500\n1")
	n.erasePoint("rewound")
}

func TestPartialRestoreReturnsEveryRowAndNamesTheRest(t *testing.T) {
	t.Parallel()
	n := newUnloadableDatabase(t, "salvaged")
	defer n.sql("postgres", `DROP DATABASE salvaged WITH (FORCE); DROP ROLE salvaged_login, salvaged`) // the server is shared
	n.sql("salvaged", `
SET ROLE salvaged;
ALTER TABLE customer ADD CONSTRAINT "it's positive" CHECK (id > 0);
CREATE TABLE share AS SELECT 1 AS total;
CREATE MATERIALIZED VIEW ratio AS SELECT 1 / total FROM share;
UPDATE share SET total = 0`)
	n.do(command.BackupSave)
	n.sql("salvaged", `DROP TABLE customer, booking`)
	n.assertFails(command.RestoreStage, "--partial")

	n.in.Partial = true
	n.do(command.RestoreStage)
	for _, want := range []string{"booking_starts_check on TABLE public.booking", "REFRESH MATERIALIZED VIEW public.ratio"} {
		if !strings.Contains(strings.Join(n.leftOut, "; "), want) {
			t.Errorf("left out %q, want %q", n.leftOut, want)
		}
	}
	n.do(command.RestoreSwap, command.RestoreCommit)
	n.wantRows("salvaged", "500\n1")
	constraints := n.sql("salvaged", `SELECT conname, convalidated FROM pg_constraint WHERE connamespace = 'public'::regnamespace ORDER BY 1`)
	if want := "booking_starts_check|f\nit's positive|t"; constraints != want {
		t.Errorf("constraints = %q, want %q", constraints, want)
	}
}

package appdata

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/data/dbdump"
	"github.com/mesh-control/mesh/internal/protocol/stream"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
)

// importNode has a database, a role and a run that all have one name.
type importNode struct {
	*node
	name string
}

func newImportNode(t *testing.T, name string) importNode {
	n := importNode{newNode(t, "", command.BackupPart{Kind: api.PartDatabase, Name: name, Provider: "postgres"}), name}
	var err error
	n.server, err = url.Parse(testenv.Database(t))
	n.must(err)
	n.in.Run, n.runner.Machine = name, n
	n.sql("postgres", fmt.Sprintf(`CREATE ROLE %s; CREATE DATABASE %[1]s OWNER %[1]s`, name))
	return n
}

func (n importNode) drop() {
	n.sql("postgres", fmt.Sprintf(`DROP DATABASE %s WITH (FORCE); DROP ROLE %[1]s`, n.name))
}

// Exec gives the loader a password, which the test's server asks for.
func (n importNode) Exec(ctx context.Context, resource string, program []string, stdin io.Reader, stdout io.Writer) error {
	if password, _ := n.server.User.Password(); program[0] == "psql" && slices.Contains(program, "--file=-") {
		n.sql("postgres", fmt.Sprintf("ALTER ROLE mesh_restored_%s_0 PASSWORD '%s'", n.name, password))
	}
	return n.node.Exec(ctx, resource, program, stdin, stdout)
}

func (n importNode) upload(dump string) (upload api.DumpUpload, err error) {
	var out bytes.Buffer
	err = n.runner.ServeDatabase(n.Context(), command.DatabaseGrant{
		Operation: command.DatabaseUpload, Module: n.in.Module, Provision: dbdump.PostgreSQL, Part: n.in.Parts[0], Extensions: []string{"earthdistance"},
	}, stream.Stdio{Stdin: strings.NewReader(dump), Stdout: &out})
	if err == nil {
		n.must(json.Unmarshal(out.Bytes(), &upload))
	}
	n.in.Upload = upload.ID
	return upload, err
}

func (n importNode) wantUploads(want int) {
	n.Helper()
	if got, _ := os.ReadDir(filepath.Join(n.runner.StateDir, uploadsDirectory)); len(got) != want {
		n.Errorf("uploads = %v, want %d", got, want)
	}
}

// importShop imports a dump of source-postgres.sql, and checks the result as the owner.
func (n importNode) importShop(dump string) (notes string) {
	n.Helper()
	upload, err := n.upload(dump)
	n.must(err)
	n.do(command.RestoreStage, command.RestoreSwap, command.RestoreCommit)
	got := n.sql(n.name, `SET client_encoding = UTF8; SET ROLE `+n.name+`; BEGIN; ALTER TABLE orders ADD more int; INSERT INTO orders DEFAULT VALUES; ROLLBACK;
SELECT note FROM notes ORDER BY id; SELECT sign_of(-2), extras.earth(), encode(lo_get(4242), 'escape')`)
	if want := "Zoé\nit's;\n\\.\n\\echo text\nGRANT ALL ON orders TO legacy;\n\\\n-1|6378168|large"; got != want {
		n.Errorf("imported data = %q, want %q", got, want)
	}
	n.wantUploads(0)
	return strings.Join(upload.Notes, "\n")
}

func (n importNode) foreignDump() string {
	dump, err := os.ReadFile("../../../../internal/data/dbdump/testdata/postgres17.sql")
	n.must(err)
	return string(dump)
}

func TestImportLoadsAForeignDumpWithTheOwnersPermissions(t *testing.T) {
	n := newImportNode(t, "imported")
	defer n.drop()
	notes := n.importShop(n.foreignDump())
	for _, want := range []string{"owners and grants", "policy readers", "extension pg_stat_statements"} {
		if !strings.Contains(notes, want) {
			t.Errorf("notes = %q, want one with %q", notes, want)
		}
	}
	for dump, want := range map[string]string{
		"CREATE TABLE t (a int);\nCOPY t FROM stdin;\n1\n\\.\n\nSELECT set_config('role', 'none', false);\nTABLE pg_authid;": ":7: ERROR:  permission denied",
		"BEGIN; CREATE TABLE uncommitted ();": "inside a transaction",
	} {
		_, err := n.upload(dump)
		n.must(err)
		n.assertFails(command.RestoreStage, want)
		n.do(command.RestoreRevert)
	}
	if _, err := n.upload("PGDMP\x01\x63\x00"); !strings.Contains(fmt.Sprint(err), "pg_restore --file=dump.sql") {
		t.Errorf("upload of a newer archive: error = %v, want the remedy", err)
	}
	if got, want := n.sql(n.name, "SELECT count(*), current_setting('timezone') FROM orders"), "3|Europe/Paris"; got != want {
		t.Errorf("rows and time zone = %q, want %q", got, want)
	}
	n.wantUploads(0)

	_, err := n.upload("SELECT 1;")
	n.must(err)
	n.in.Module = "other"
	n.assertFails(command.RestoreStage, "no longer on n1")
	n.must(ExpireUploads(n.runner.StateDir, time.Now()))
	n.wantUploads(1)
	n.must(ExpireUploads(n.runner.StateDir, time.Now().Add(2*uploadLifetime)))
	n.wantUploads(0)
}

func TestLongImportReadsEachFormOfPgDump(t *testing.T) {
	n := newImportNode(t, "forms")
	defer n.drop()
	n.importShop(n.foreignDump())
	for _, options := range []string{
		"--format=custom", "--format=tar", "--compress=6", "--clean", "--clean --if-exists --quote-all-identifiers", "--create --inserts",
		"--column-inserts --encoding=LATIN1 --use-set-session-authorization",
	} {
		t.Log(options)
		var dump strings.Builder
		n.must(n.Exec(t.Context(), "", strings.Fields("pg_dump --username=postgres "+options+" "+n.name), nil, &dump))
		for _, end := range []int{dump.Len() / 3, dump.Len() - 200} {
			if _, err := n.upload(dump.String()[:end]); !strings.Contains(fmt.Sprint(err), "truncated") {
				t.Errorf("%s, first %d bytes: error = %v, want it to name the truncation", options, end, err)
			}
		}
		n.sql(n.name, "TRUNCATE orders")
		n.importShop(dump.String())
	}
}

func TestImportComparesTheNumbersOfTables(t *testing.T) {
	t.Parallel()
	n := newImportNode(t, "counted")
	defer n.drop()
	n.sql(n.name, `CREATE TABLE a (); CREATE TABLE b (); CREATE VIEW v AS SELECT`)
	for rows, want := range map[string]string{
		"":    "tables in the dump: 1, without rows; in the database that it replaces: 2",
		"1\n": "tables in the dump: 1; in the database that it replaces: 2",
	} {
		upload, err := n.upload("CREATE TABLE a (id int);\nCOPY a FROM stdin;\n" + rows + "\\.\n")
		n.must(err)
		if !slices.Contains(upload.Notes, want) {
			t.Errorf("notes = %q, want %q", upload.Notes, want)
		}
	}
}

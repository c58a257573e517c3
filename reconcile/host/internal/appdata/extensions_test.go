package appdata

import (
	"net/url"
	"slices"
	"testing"

	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
)

func testExtensions(t *testing.T, target string) {
	n := newNode(t, target, command.BackupPart{Kind: api.PartDatabase, Name: "stores"})
	n.in.Run = "other" // the server is shared
	var err error
	n.server, err = url.Parse(testenv.Database(t))
	n.must(err)
	n.sql("postgres", `CREATE ROLE stores; CREATE DATABASE stores OWNER stores`)
	defer n.sql("postgres", `DROP DATABASE stores WITH (FORCE); DROP ROLE stores`)
	// The application may install cube itself. earthdistance requires cube, and a superuser. The padding makes the dump
	// longer than what pg_restore reads for its table of contents.
	n.sql("stores", `
SET ROLE stores;
CREATE SCHEMA "Geo ""data""";
CREATE SCHEMA empty;
CREATE EXTENSION cube SCHEMA "Geo ""data""";
RESET ROLE;
CREATE EXTENSION earthdistance SCHEMA "Geo ""data""";
CREATE EXTENSION "uuid-ossp";
SET ROLE stores;
CREATE EXTENSION citext;
CREATE TABLE branches (name citext, place "Geo ""data""".earth);
COMMENT ON TABLE branches IS 'comment';
CREATE TABLE padding AS SELECT repeat('x', 1000) FROM generate_series(1, 1000);
SET search_path = "Geo ""data""", public;
INSERT INTO branches VALUES ('saved', ll_to_earth(48.1, 11.6))`)
	const describe = `
SELECT extname, extowner::regrole, extnamespace::regnamespace FROM pg_extension ORDER BY 1;
SELECT nspname, nspowner::regrole FROM pg_namespace ORDER BY 1;
SELECT name, place, obj_description(tableoid), (SELECT count(*) FROM padding) FROM branches`
	want := n.sql("stores", describe)
	n.do(command.BackupSave)
	// The list is all that the backups of earlier releases record too.
	if got, want := n.in.Parts[0].Extensions, []string{"earthdistance", "uuid-ossp"}; !slices.Equal(got, want) {
		t.Errorf("extensions = %q, want %q", got, want)
	}
	n.sql("stores", `DELETE FROM branches`)
	defer n.do(command.RestoreRevert)
	n.do(command.RestoreStage, command.RestoreSwap)
	if got := n.sql("stores", describe); got != want {
		t.Errorf("restored database:\n%s\nwant:\n%s", got, want)
	}
}

func TestInstallScriptTakesOnlySchemasAndExtensionsFromADump(t *testing.T) {
	d := databaseCopier{part: api.BackupPart{Extensions: []string{"postgis"}}}
	got := d.installScript(`SET row_security = off;
CREATE SCHEMA a; DROP SCHEMA public;
CREATE SCHEMA "b
CREATE EXTENSION IF NOT EXISTS postgis WITH SCHEMA b;
";
CREATE EXTENSION IF NOT EXISTS postgis WITH SCHEMA public;
CREATE EXTENSION IF NOT EXISTS dblink WITH SCHEMA public;
` + "CREATE SCHEMA \"\xc0\";\n")
	const want = `SET ROLE :"owner"; CREATE SCHEMA "b
CREATE EXTENSION IF NOT EXISTS postgis WITH SCHEMA b;
"; RESET ROLE;
CREATE EXTENSION IF NOT EXISTS postgis WITH SCHEMA public;
SET ROLE :"owner"; CREATE EXTENSION IF NOT EXISTS dblink WITH SCHEMA public; RESET ROLE;
`
	if got != want {
		t.Errorf("script:\n%s\nwant:\n%s", got, want)
	}
}

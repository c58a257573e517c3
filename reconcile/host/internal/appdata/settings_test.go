package appdata

import (
	"net/url"
	"regexp"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
)

func testSearchPathAndSettings(t *testing.T, target string) {
	n := newNode(t, target, command.BackupPart{Kind: api.PartDatabase, Name: "people"})
	var err error
	n.server, err = url.Parse(testenv.Database(t))
	n.must(err)
	n.in.Run = "paths"
	n.sql("postgres", `CREATE ROLE analyst; CREATE ROLE intern; CREATE ROLE "o'brien" LOGIN; CREATE ROLE people; CREATE DATABASE people OWNER people`)
	n.sql("postgres", `COMMENT ON ROLE intern IS 'mesh login of another'`) // only the provider may create it
	defer n.sql("postgres", `DROP DATABASE people WITH (FORCE); DROP ROLE people, analyst, "o'brien"`)
	n.sql("people", `
CREATE EXTENSION unaccent;
SET ROLE people;
CREATE FUNCTION plain(text) RETURNS text LANGUAGE sql IMMUTABLE AS 'select unaccent($1)';
CREATE FUNCTION pinned() RETURNS int LANGUAGE sql SET search_path = public AS 'select 1';
CREATE TABLE people (name text CHECK (plain(name) <> ''));
CREATE INDEX ON people (plain(name));
INSERT INTO people VALUES ('Zoé');
CREATE MATERIALIZED VIEW names AS SELECT plain(name) FROM people;
REVOKE ALL ON DATABASE people FROM PUBLIC; GRANT CONNECT ON DATABASE people TO analyst; GRANT SELECT ON people TO analyst, intern;
CREATE POLICY own ON people TO "o'brien" USING (true); GRANT UPDATE ON people TO "o'brien";
ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO analyst;
ALTER DATABASE people SET timezone = 'Europe/Paris';
ALTER DATABASE people SET search_path = public, "it's;
\odd"`)
	const describe = `
SELECT * FROM people, names; SELECT indexdef FROM pg_indexes WHERE tablename = 'people';
SELECT has_database_privilege('analyst', 'people', 'CONNECT'), has_table_privilege('analyst', 'people', 'SELECT'), defaclacl FROM pg_default_acl;
SELECT roles, has_table_privilege('o''brien', 'people', 'UPDATE') FROM pg_policies;
SELECT proname, proconfig FROM pg_proc WHERE proname IN ('plain', 'pinned') ORDER BY 1; SHOW timezone; SHOW search_path; SHOW log_statement`
	want := n.sql("people", describe)
	n.sql("people", `ALTER DATABASE people SET log_statement = 'ddl'`)
	n.do(command.BackupSave)
	n.sql("people", `DROP TABLE people CASCADE; DROP ROLE intern, "o'brien"`)
	if n.do(command.RestoreStage); len(n.notes) != 3 || !strings.HasPrefix(n.notes[0], `created the roles "o'brien" for`) ||
		!strings.HasSuffix(n.notes[1], ": GRANT SELECT ON TABLE public.people TO intern") ||
		!strings.Contains(n.notes[2], "cannot set log_statement;") {
		t.Errorf("notes = %q, want one each about the new role, the missing role and log_statement", n.notes)
	}
	n.do(command.RestoreSwap, command.RestoreCommit)
	if got := n.sql("people", describe); got != want {
		t.Errorf("restored database:\n%s\nwant:\n%s", got, want)
	}
}

func FuzzSettingsScriptHasNoCommandsFromTheDump(f *testing.F) {
	f.Add("ALTER DATABASE \"my-shop\" SET search_path TO 'a''b', '\n\\q';\n")
	allowed := regexp.MustCompile(`^(SELECT convert_from\(decode\('[0-9a-f]+', 'hex'\), 'UTF8'\) \\gexec\n\\if :ERROR\n\\echo [\w.]+\n\\endif\n)*$`)
	f.Fuzz(func(t *testing.T, header string) {
		if script := settingsScript("restored", header); !allowed.MatchString(script) {
			t.Errorf("script = %q, want a match of %s", script, allowed)
		}
	})
}

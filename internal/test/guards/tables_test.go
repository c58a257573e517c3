package guards

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
)

// tableLayer lists the database tables that the Go package pkg may read but does not own. reads holds the
// table names, separated by spaces.
type tableLayer struct{ pkg, reads string }

// sharedTables describe the mesh itself. Every package may read them, unless tableLayers has it before their owner.
var sharedTables = []string{
	"catalogue.repositories", "catalogue.sources",
	"mesh.assignments", "mesh.declarations", "mesh.manifest_documents", "mesh.manifests", "mesh.nodes", "mesh.reports",
}

// tableLayers restricts access to database tables. Each entry names a package and the other tables that it may read
// but does not own. The owners of those tables must appear earlier in the list. See
// docs/development/packages.md#table-ownership.
var tableLayers = []tableLayer{
	{"catalogue", ""},
	{"internal/work", ""},
	{"reconcile/extension", ""},
	{"reconcile/internal/access/audit", "audit_records"},
	{"reconcile/internal/events/events", "outbox"},
	{"reconcile/internal/access/iam", "authz_projection operators"},
	{"reconcile/internal/access/signin", "operators"},
	{"reconcile/internal/access/requesters", "operators"},
	{"reconcile/internal/access/loadedplugins", ""},
	{"reconcile/internal/access/tenancy", ""},
	{"reconcile/internal/model/moduledata", ""},
	{"reconcile/internal/model/routeconditions", ""},
	{"reconcile/internal/model/inventory", "route_conditions vacated_nodes"},
	{"reconcile/internal/release/releasetags", "catalogue.release_tags"},
	{"reconcile/internal/model/nodehealth", ""},
	{"reconcile/internal/model/secrets", "current_configs databases"},
	{"reconcile/internal/model/capacity", "cordoned_nodes mesh_tenant_states node_health"},
	{"reconcile/internal/artifacts/builds",
		`refused_messages catalogue.commits catalogue.generated_files catalogue.hooks catalogue.instances catalogue.mesh_files
		catalogue.recipients catalogue.sealed catalogue.secrets catalogue.snapshots catalogue.snapshot_versions`},
	{"reconcile/internal/release/delivery", "cordoned_nodes placed_manifests restores routes"},
	{"reconcile/internal/release/desired", "node_state route_handovers routes"},
	{"reconcile/internal/machines/dispatch", ""},
	{"reconcile/internal/machines/sandboxes", "allocations commands cordoned_nodes reservations stopped_modules"},
	{"reconcile/internal/network/routing", "default_domain exposed_services operator_passwords routes vacated_nodes"},
	{"reconcile/internal/release/jobs", "commands cordoned_nodes node_parts node_state parts"},
	{"reconcile/internal/machines/baremetal", "commands mesh_tenant_states"},
	{"reconcile/internal/artifacts/registries", "registries"},
	{"reconcile/internal/release/releases", "parts"},
	{"reconcile/internal/release/window", "releases"},
	{"reconcile/internal/data/backup", "drained_assignments reservations standing_declarations"},
	{"reconcile/internal/data/appbackup/recovery", "releases"},
	{"reconcile/internal/data/appbackup", "commands data_generations module_holds node_health releases stopped_modules"},
	{"reconcile/internal/access/approvals", "audit_records operators"},
	{"reconcile/internal/workflows/departure", "audit_records operators"},
	{"reconcile/internal/workflows/refplan", "catalogue.ref_reads"},
	{"reconcile/internal/observe/status", "backup_lists"},
	{"reconcile/internal/workflows/operations", "backup_runs commands releases catalogue.changes"},
	{"reconcile/internal/workflows/environments", "suspended_modules"},
	{"reconcile/internal/observe/monitoring", "reservations"},
	{"reconcile/reconciletest", "work"},
	{"reconcile/simulator", "work"},
	{"bench/queue", "work"},
}

// tableExceptions maps each accepted violation of the table ownership rules to its reason.
var tableExceptions = map[string]string{
	"internal/store/migrate.go computes a table name":                     "each schema has its own table of migrations",
	"reconcile/host/internal/appdata/extensions.go computes a table name": "it names the tables of an application's database",
	"internal/programs/mysql/client.go computes a table name":             "it reads MariaDB's information_schema",
	"reconcile/internal/data/backup/tables.go computes a table name":      "a backup dumps every table without interpreting it",
	"reconcile/internal/data/backup/load.go computes a table name":        "a restore loads every table without interpreting it",
	"reconcile/load_plugins.go computes a table name":                     "a restore drops the tables left by an interrupted load",

	"reconcile/internal/model/inventory/migrations/0004_registries.sql reads mesh.declarations upwards": "released migrations cannot change",
	"reconcile/internal/model/inventory/migrations/0007_accounts.sql reads mesh.builders upwards":       "released migrations cannot change",

	"internal/test/testenv/scans.go writes mesh.commands":             "test fixture that stands in for the hosts",
	"reconcile/reconciletest/builds.go writes catalogue.instances":    "test fixture that stands in for the catalogue",
	"reconcile/reconciletest/builds.go writes catalogue.repositories": "test fixture that stands in for the catalogue",
	"reconcile/reconciletest/builds.go writes catalogue.sources":      "test fixture that stands in for the catalogue",
	"reconcile/reconciletest/seed.go computes a table name":           "test fixture that fills the tables of a large mesh",
	"reconcile/reconciletest/seeded.go writes mesh.reports":           "test fixture that stands in for the hosts",
	"reconcile/reconciletest/seeded.go writes mesh.work":              "test fixture that runs no reconcilers",
	"reconcile/reconciletest/usage.go writes mesh.reports":            "test fixture that stands in for the hosts",
}

// The check matches patterns in the string literals and .sql files of all non-test code, including CTEs, CopyFrom and
// the bodies of SQL functions. It does not follow SQL that is passed between packages. tableExceptions lists each
// exception with its reason.
func TestTableOwnership(t *testing.T) {
	t.Parallel()
	violations := tableOwnershipViolations(readSQL(t, os.DirFS(".")), tableLayers, sharedTables)
	for _, violation := range violations {
		// The fixture of a large mesh names the tables that it fills, which the scanner takes for reads.
		if tableExceptions[violation] == "" && !strings.HasPrefix(violation, "reconcile/reconciletest/seed.go reads ") {
			t.Errorf("%s; see docs/development/packages.md#table-ownership", violation)
		}
	}
	for exception := range tableExceptions {
		if !slices.Contains(violations, exception) {
			t.Errorf("remove the unused exception %q", exception)
		}
	}
}

// In tableLayers, each package must come after the packages that it imports. Otherwise a low-level package
// could be allowed to read a higher-level package's tables just by reordering the list.
func TestTableLayersFollowImports(t *testing.T) {
	t.Parallel()
	all := listPackages(t)
	for i, lower := range tableLayers {
		for _, higher := range tableLayers[i+1:] {
			if slices.Contains(all[lower.pkg].Deps, module+higher.pkg) {
				t.Errorf("%s imports %s, so it must come after it in tableLayers", lower.pkg, higher.pkg)
			}
		}
	}
}

// tableOwnershipCheck collects violations of the rules on which package may read or write each database
// table.
type tableOwnershipCheck struct {
	layers     []tableLayer
	shared     []string
	owners     map[string]string  // maps each schema-qualified table, view or function to the package that creates it
	readsUsed  map[[2]string]bool // keys are the {package, table} pairs allowed to read; true once such a query is found
	violations []string
}

func tableOwnershipViolations(texts []sqlText, layers []tableLayer, shared []string) []string {
	c := &tableOwnershipCheck{layers: layers, shared: shared, owners: findOwningPackageByTable(texts), readsUsed: map[[2]string]bool{}}
	for _, l := range layers {
		for table := range strings.FieldsSeq(l.reads) {
			table = sqlText{}.qualifyWithSchema(table)
			c.readsUsed[[2]string{l.pkg, table}] = false
			if slices.Contains(shared, table) {
				c.addViolation("%s need not declare the shared table %s", l.pkg, table)
			}
		}
	}
	for _, s := range texts {
		c.checkTableAccesses(s)
	}
	for read, used := range c.readsUsed {
		if !used {
			c.addViolation("%s no longer reads %s", read[0], read[1])
		}
	}
	slices.Sort(c.violations)
	return slices.Compact(c.violations)
}

func findOwningPackageByTable(texts []sqlText) map[string]string {
	owners := map[string]string{}
	for _, s := range texts {
		if strings.Contains(s.file, "/migrations/") {
			for _, name := range s.findDatabaseObjectNames(creates) {
				owners[name] = s.packageDir()
			}
		}
	}
	return owners
}

func (c *tableOwnershipCheck) addViolation(format string, args ...any) {
	c.violations = append(c.violations, fmt.Sprintf(format, args...))
}

func (c *tableOwnershipCheck) checkTableAccesses(s sqlText) {
	written, called := s.findDatabaseObjectNames(writes), s.findDatabaseObjectNames(calls)
	if readsComputed.MatchString(s.text) || strings.Contains(strings.Join(written, " "), computed) {
		c.addViolation("%s computes a table name", s.file)
	}
	written = append(written, s.findDatabaseObjectNames(creates)...)
	for _, name := range slices.Concat(written, called, s.findDatabaseObjectNames(reads)) {
		switch owner := c.owners[name]; {
		case owner == "" || owner == s.packageDir():
		case slices.Contains(written, name):
			c.addViolation("%s writes %s", s.file, name)
		case strings.HasPrefix(name, "catalogue.request_"): // allowed: the catalogue provides these SQL functions for the controller to call
		case slices.Contains(called, name):
			c.addViolation("%s calls %s", s.file, name)
		default:
			c.checkRead(s, name)
		}
	}
}

func (c *tableOwnershipCheck) checkRead(s sqlText, table string) {
	level := func(pkg string) int {
		return slices.IndexFunc(c.layers, func(l tableLayer) bool { return l.pkg == pkg })
	}
	reader, owner, read := level(s.packageDir()), level(c.owners[table]), [2]string{s.packageDir(), table}
	_, declared := c.readsUsed[read]
	if declared {
		c.readsUsed[read] = true
	}
	switch {
	case reader >= 0 && (owner < 0 || owner > reader):
		c.addViolation("%s reads %s upwards", s.file, table)
	case !declared && !slices.Contains(c.shared, table):
		c.addViolation("%s reads %s without declaring it", s.file, table)
	}
}

func TestOwnershipCheckFindsViolations(t *testing.T) {
	t.Parallel()
	for want, sources := range map[string][]string{
		"": {
			`q("UPDATE mesh.own SET a = 1 FROM mesh.nodes")`,
			`q("SELECT FROM mesh.nodes FOR UPDATE OF nodes")`,
			`q("SELECT FROM mesh.common")`,
			`q("INSERT INTO own VALUES (1) ON CONFLICT DO UPDATE SET a = 1")`,
			`fmt.Errorf("update nodes from %s", name) // DELETE FROM mesh.nodes`,
			`-- DELETE FROM nodes`,
		},
		"writes mesh.nodes": {
			`q("insert into mesh.nodes values (1)")`,
			`q("WITH gone AS (DELETE\n FROM ONLY mesh.nodes RETURNING 1) SELECT 1")`,
			`q("WITH x AS (SELECT 1) UPDATE \"mesh\".\"nodes\" n SET a = 1")`,
			`q("MERGE INTO " + "mesh." + "nodes")`,
			`q("TRUNCATE own, nodes")`,
			`q("LOCK TABLE mesh.nodes")`,
			`q("COPY nodes (a) FROM STDIN")`,
			`tx.CopyFrom(ctx, pgx.Identifier{"mesh", "nodes"}, columns, rows)`,
			`ALTER TABLE nodes ADD COLUMN a int`,
			`CREATE FUNCTION f() RETURNS trigger AS $$ BEGIN UPDATE nodes SET a = 1; END $$`,
			`CREATE TRIGGER t BEFORE UPDATE ON nodes EXECUTE FUNCTION f()`,
		},
		"computes a table name": {
			`q("DELETE FROM mesh." + table)`,
			`q(fmt.Sprintf("UPDATE %s SET a = 1", table))`,
			`q("SELECT a FROM " + table)`,
			`sql := "DELETE FROM "; sql += table`,
			`tx.CopyFrom(ctx, table, columns, rows)`,
			`DO $$ BEGIN EXECUTE format('DELETE FROM %I', name); END $$`,
		},
		"writes mesh.common":                      {`q("DELETE FROM mesh.common")`},
		"calls mesh.wipe":                         {`q("SELECT mesh.wipe()")`},
		"reads mesh.reports without declaring it": {`q("SELECT FROM own o, mesh.reports")`, `CREATE VIEW v AS SELECT FROM reports`},
		"reads mesh.builds upwards":               {`q("SELECT to_regclass('mesh.builds')")`, `q("SELECT FROM own JOIN builds ON true")`},
	} {
		for _, source := range sources {
			if got := tableViolationsInSnippet(t, source); got != want {
				t.Errorf("%s: violations = %q, want %q", source, got, want)
			}
		}
	}
}

// tableViolationsInSnippet runs the table ownership check on a code snippet and returns the violations. It
// creates three fake packages, "low", "mid" and "top", and puts the snippet in "mid". The snippet is treated
// as Go if it contains a double quote or "ctx", and as a SQL migration otherwise.
func tableViolationsInSnippet(t *testing.T, source string) string {
	t.Helper()
	file := "mid/migrations/0002.sql"
	if strings.Contains(source, `"`) || strings.Contains(source, "ctx") {
		file, source = "mid/mid.go", "package mid\nfunc f() {\n"+source+"\n}"
	}
	texts := readSQL(t, fstest.MapFS{
		"low/migrations/0001.sql": {Data: []byte("CREATE TABLE nodes (); CREATE TABLE mesh.reports (); CREATE TABLE common (); CREATE FUNCTION wipe()")},
		"mid/migrations/0001.sql": {Data: []byte("CREATE TABLE own (node text REFERENCES nodes)")},
		"top/migrations/0001.sql": {Data: []byte("CREATE TABLE IF NOT EXISTS builds ()")},
		file:                      {Data: []byte(source)},
	})
	violations := tableOwnershipViolations(texts, []tableLayer{{"low", ""}, {"mid", "nodes"}, {"top", ""}}, []string{"mesh.common", "mesh.builds"})
	return strings.TrimPrefix(strings.Join(violations, "; "), file+" ")
}

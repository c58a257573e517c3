package appdata

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"strconv"
	"strings"

	"github.com/mesh-control/mesh/reconcile/api"
)

// databaseCopier copies a PostgreSQL database with the programs in its server's container, which therefore have the
// server's version. They connect through the Unix socket, which needs no password.
type databaseCopier struct {
	*task
	part api.BackupPart
	id   string
	// prefetched is nil unless the download has been started in advance.
	prefetched *prefetchedDump
}

func (d databaseCopier) restoredName() string { return "mesh_restored_" + d.id }

// maxNameLength is the length at which PostgreSQL truncates a name.
const maxNameLength = 63

// keptName returns the name under which a revert retains the new database.
func (d databaseCopier) keptName() string {
	if name := "mesh_reverted_" + d.Run + "_" + d.part.Name; len(name) <= maxNameLength {
		return name
	}
	return "mesh_reverted_" + d.id
}

// The scripts for psql. The variables live, restored, replaced and kept are database names, and restored also names
// the login that loads the dump.
const (
	readStateSQL = `
SELECT count(*) FILTER (WHERE datname = :'live') > 0 AS has_live, count(*) FILTER (WHERE datname = :'restored') > 0 AS has_restored,
  count(*) FILTER (WHERE datname = :'replaced') > 0 AS has_replaced,
  coalesce(min(pg_get_userbyid(datdba)::text) FILTER (WHERE datname = :'live'), '') AS owner FROM pg_database \gset
`
	listExtensionsSQL = `
SELECT extname FROM pg_extension e JOIN pg_roles r ON r.oid = e.extowner WHERE r.rolsuper AND extname <> 'plpgsql' ORDER BY e.oid;`
	dropRestoredSQL = `
DROP DATABASE IF EXISTS :"restored" WITH (FORCE);
DROP ROLE IF EXISTS :"restored";`
	createRestoredSQL = readStateSQL + `
\if :has_live` + dropRestoredSQL + `
SELECT concat(format('CREATE DATABASE %I OWNER %I TEMPLATE template0', :'restored', :'owner'),
  ' LOCALE_PROVIDER icu ICU_LOCALE ' || quote_literal(nullif(:'icu', ''))) \gexec
REVOKE ALL ON DATABASE :"restored" FROM PUBLIC;
CREATE ROLE :"restored" LOGIN IN ROLE :"owner";
\echo :owner
\endif`
	disconnectSQL = `
SELECT count(pg_terminate_backend(pid)) FROM pg_stat_activity WHERE datname IN (:'live', :'restored', :'replaced') \gset`
	swapSQL = readStateSQL + `
\if :has_replaced
\else` + disconnectSQL + `
BEGIN;
ALTER DATABASE :"live" RENAME TO :"replaced";
ALTER DATABASE :"restored" RENAME TO :"live";
COMMIT;
\endif`
	revertSQL = readStateSQL + `
\if :has_replaced` + disconnectSQL + `
BEGIN;
\if :keep_new
ALTER DATABASE :"live" RENAME TO :"kept";
\else
ALTER DATABASE :"live" RENAME TO :"restored";
\endif
ALTER DATABASE :"replaced" RENAME TO :"live";
COMMIT;
\endif` + dropRestoredSQL + `
SELECT 'database ' || datname FROM pg_database WHERE datname = :'kept';`
	commitSQL = `DROP DATABASE IF EXISTS :"replaced" WITH (FORCE);`
)

func (d databaseCopier) exec(ctx context.Context, stdin io.Reader, stdout io.Writer, program ...string) error {
	return d.Machine.Exec(ctx, d.part.Provider+"/server", program, stdin, stdout)
}

// psql runs a script as the superuser, and returns its output.
func (d databaseCopier) psql(ctx context.Context, database, script string, variables ...string) (string, error) {
	return d.psqlAs(ctx, "postgres", database, script, variables...)
}

// psqlAsLoader runs a script in the new database, with its owner's permissions.
func (d databaseCopier) psqlAsLoader(ctx context.Context, script string) (string, error) {
	return d.psqlAs(ctx, d.restoredName(), d.restoredName(), script)
}

func (d databaseCopier) psqlAs(ctx context.Context, user, database, script string, variables ...string) (string, error) {
	program := []string{"psql", "--no-psqlrc", "--quiet", "--tuples-only", "--no-align", "--username=" + user, "--dbname=" + database}
	for _, variable := range append(variables, "ON_ERROR_STOP=1", "live="+d.part.Name, "restored="+d.restoredName(), "replaced=mesh_replaced_"+d.id) {
		program = append(program, "--set="+variable)
	}
	var out bytes.Buffer
	// A database's owner can set its search path, and so substitute their own functions.
	err := d.exec(ctx, strings.NewReader("SET search_path = pg_catalog;\n"+script+"\n"), &out, program...)
	return strings.TrimSpace(out.String()), err
}

// save dumps the database in one transaction. The dump is uncompressed, so that restic can deduplicate it.
func (d databaseCopier) save(ctx context.Context) (api.BackupPart, error) {
	extensions, err := d.psql(ctx, d.part.Name, listExtensionsSQL)
	if err != nil {
		if d.Point != "" && d.isMissing(ctx) {
			err = nil
		}
		return d.part, err
	}
	d.part.Extensions = strings.Fields(extensions)
	if d.part.Roles, err = d.listRoles(ctx); err != nil {
		return d.part, err
	}
	locale, err := d.icuLocale(ctx)
	if err != nil {
		return d.part, err
	}
	d.part.ICU = locale != ""
	if d.KeepDatabases {
		if err := d.keepCopy(ctx); err != nil {
			return d.part, err
		}
	}
	return d.saveStream(ctx, d.part, func(ctx context.Context, w io.Writer) error {
		return d.exec(ctx, nil, w, "pg_dump", "--username=postgres", "--format=custom", "--compress=0", "--lock-wait-timeout=10min", "--dbname="+d.part.Name)
	})
}

// stage loads the dump into a new database. A dump contains the application's code, so it is loaded by a login that has
// only the owner's permissions.
func (d databaseCopier) stage(ctx context.Context) error {
	if err := d.createRoles(ctx); err != nil {
		return err
	}
	script, err := d.readSchema(ctx)
	if err != nil {
		return err
	}
	locale := dumpedICULocale(script)
	err = d.createRestored(ctx, locale, d.loadAtOnce)
	if err != nil && ctx.Err() == nil {
		err = d.createRestored(ctx, locale, d.loadWithSearchPath)
	}
	if err != nil && ctx.Err() == nil {
		err = d.stageKept(ctx, err)
	}
	if err != nil && ctx.Err() == nil && d.Partial {
		err = d.createRestored(ctx, locale, partialLoader{d}.load)
	}
	if err != nil {
		return err
	}
	if err := d.restoreSettings(ctx, script); err != nil {
		d.notes = append(d.notes, fmt.Sprintf("any settings of %s are missing: %v", d.part, err))
	}
	return d.administer(ctx, `DROP ROLE :"restored";`)
}

func (d databaseCopier) createRestored(ctx context.Context, icuLocale string, restore loader) error {
	owner, err := d.psql(ctx, "postgres", createRestoredSQL, "icu="+icuLocale)
	if err != nil {
		return err
	}
	if owner == "" {
		return fmt.Errorf("it does not exist on this server; to create it, pass --provider %s@%s", d.part.Provider, d.Node)
	}
	if err := d.load(ctx, restore, owner); err != nil {
		return err
	}
	// A dump lacks the statistics. ANALYZE evaluates index expressions, which may need the application's search path. The data is
	// complete without it.
	_ = d.exec(ctx, nil, io.Discard, "psql", "--no-psqlrc", "--username="+d.restoredName(), "--dbname="+d.restoredName(), "--command=ANALYZE")
	return nil
}

// load restores the dump as owner.
func (d databaseCopier) load(ctx context.Context, restore loader, owner string) error {
	if len(d.part.Extensions) > 0 {
		return d.loadWithExtensions(ctx, restore, owner)
	}
	return restore(ctx, d.loadOptions(owner)...)
}

func (d databaseCopier) loadOptions(owner string) []string {
	return []string{"--username=" + d.restoredName(), "--role=" + owner, "--dbname=" + d.restoredName()}
}

func (d databaseCopier) pgRestore(ctx context.Context, readAll bool, options ...string) error {
	return d.pipeDump(ctx, readAll, append([]string{"pg_restore", "--no-owner", "--no-privileges"}, options...)...)
}

func (d databaseCopier) swap(ctx context.Context) error { return d.administer(ctx, swapSQL) }

func (d databaseCopier) commit(ctx context.Context) error {
	if d.KeepDatabases && exists(d.pointDirectory(d.Module, d.Run)) {
		return d.keep(ctx, d.keptAt(d.Run), renameToKeptSQL)
	}
	return d.administer(ctx, commitSQL)
}

func (d databaseCopier) revert(ctx context.Context) (string, error) {
	return d.psql(ctx, "postgres", revertSQL, "kept="+d.keptName(), "keep_new="+strconv.FormatBool(d.KeepNew))
}

func (d databaseCopier) administer(ctx context.Context, script string) error {
	_, err := d.psql(ctx, "postgres", script)
	return err
}

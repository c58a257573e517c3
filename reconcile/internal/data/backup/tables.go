package backup

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/protocol/backupfile"
)

// migrationsTable lists the applied migrations in each schema.
const migrationsTable = "mesh_migrations"

// schemas are Mesh's own database schemas. Each has a migrations table.
var schemas = []string{"mesh", "catalogue"}

// table describes a backed-up table and its backed-up columns.
type table struct {
	Schema  string   `json:"schema"`
	Name    string   `json:"name"`
	Columns []string `json:"columns"`
}

func (t table) quotedName() string { return pgx.Identifier{t.Schema, t.Name}.Sanitize() }

func (t table) quotedColumns() string {
	quoted := make([]string, len(t.Columns))
	for i, column := range t.Columns {
		quoted[i] = pgx.Identifier{column}.Sanitize()
	}
	return strings.Join(quoted, ", ")
}

// entryName returns the name of the archive entry that holds the table's rows.
func (t table) entryName() string { return backupfile.RowsName + t.Schema + "." + t.Name }

// sequence records the last value of a database sequence.
type sequence struct {
	Schema string `json:"schema"`
	Name   string `json:"name"`
	Last   int64  `json:"last"`
}

// databaseLayout describes the backed-up database. Each table is listed after the tables that its foreign
// keys reference.
type databaseLayout struct {
	Tables    []table    `json:"tables"`
	Sequences []sequence `json:"sequences"`
}

// backedUpSQL is a SQL condition that selects the tables and sequences to back up. It matches everything in
// Mesh's schemas ($1). To cover plugins, it also matches objects in other schemas if the controller's
// database role owns them. The query must alias pg_class as c and pg_namespace as n.
const backedUpSQL = `(n.nspname = ANY($1) OR pg_get_userbyid(c.relowner) = current_user AND n.nspname !~ '^(pg_|information_schema$)')`

// noBackupComment is the SQL comment of a table whose rows are not worth a backup, such as measurements.
const noBackupComment = "mesh:no-backup"

// tablesSQL lists the tables to back up, with their columns and foreign key targets.
//
// Transaction ID (xid8) columns are omitted, because their values are meaningless on another server. A
// restore fills them with their defaults. That is impossible for a NOT NULL column without a default, so a
// table with such an xid8 column is omitted entirely.
const tablesSQL = `
SELECT n.nspname, c.relname,
  array_agg(a.attname::text ORDER BY a.attnum) FILTER (WHERE a.atttypid <> 'xid8'::regtype AND a.attgenerated = ''),
  coalesce((SELECT array_agg(DISTINCT rn.nspname || '.' || r.relname) FROM pg_constraint f
    JOIN pg_class r ON r.oid = f.confrelid JOIN pg_namespace rn ON rn.oid = r.relnamespace
    WHERE f.contype = 'f' AND f.conrelid = c.oid AND f.confrelid <> c.oid), '{}')
FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace JOIN pg_attribute a ON a.attrelid = c.oid AND a.attnum > 0 AND NOT a.attisdropped
WHERE ` + backedUpSQL + ` AND c.relkind = 'r' AND c.relname <> $2 AND ($3 OR obj_description(c.oid, 'pg_class') IS DISTINCT FROM $4)
GROUP BY n.nspname, c.relname, c.oid
HAVING bool_and(a.atttypid <> 'xid8'::regtype OR a.atthasdef OR NOT a.attnotnull)
ORDER BY n.nspname, c.relname`

func listTablesAndSequences(ctx context.Context, tx pgx.Tx, withNoBackup bool) (databaseLayout, error) {
	var all databaseLayout
	rows, err := tx.Query(ctx, tablesSQL, schemas, migrationsTable, withNoBackup, noBackupComment)
	if err != nil {
		return all, fmt.Errorf("list database tables to back up: %w", err)
	}
	references := map[string][]string{}
	var t table
	var to []string
	if _, err = pgx.ForEachRow(rows, []any{&t.Schema, &t.Name, &t.Columns, &to}, func() error {
		all.Tables = append(all.Tables, t)
		references[t.Schema+"."+t.Name] = slices.Clone(to)
		t.Columns, to = nil, nil
		return nil
	}); err != nil {
		return all, fmt.Errorf("list database tables to back up: %w", err)
	}
	all.Tables = sortByForeignKeys(all.Tables, references)
	// Skip sequences that were never used: they have no last value to restore.
	rows, err = tx.Query(ctx, `
SELECT schemaname, sequencename, last_value FROM pg_sequences
JOIN pg_namespace n ON n.nspname = schemaname JOIN pg_class c ON c.relnamespace = n.oid AND c.relname = sequencename
WHERE `+backedUpSQL+` AND last_value IS NOT NULL ORDER BY 1, 2`, schemas)
	if err == nil {
		all.Sequences, err = pgx.CollectRows(rows, pgx.RowToStructByPos[sequence])
	}
	if err != nil {
		return all, fmt.Errorf("list database sequences to back up: %w", err)
	}
	return all, nil
}

// sortByForeignKeys orders the tables so that each follows the tables that it references. Tables for
// which that is impossible, such as those in a cycle, come last.
func sortByForeignKeys(all []table, references map[string][]string) []table {
	var out []table
	done := map[string]bool{}
	for len(out) < len(all) {
		before := len(out)
		for _, t := range all {
			name := t.Schema + "." + t.Name
			if !done[name] && !slices.ContainsFunc(references[name], func(other string) bool { return !done[other] }) {
				done[name], out = true, append(out, t)
			}
		}
		if len(out) == before {
			references = nil // the remaining tables cannot be ordered, as with a foreign key cycle; let the next iteration append them all
		}
	}
	return out
}

// appliedMigrations returns each schema's applied migrations, in order.
func appliedMigrations(ctx context.Context, tx pgx.Tx) (map[string][]string, error) {
	applied := map[string][]string{}
	for _, schema := range schemas {
		rows, err := tx.Query(ctx, `SELECT name FROM `+pgx.Identifier{schema, migrationsTable}.Sanitize()+` ORDER BY applied_at, name`)
		if err == nil {
			applied[schema], err = pgx.CollectRows(rows, pgx.RowTo[string])
		}
		if err != nil {
			return nil, fmt.Errorf("list applied migrations in database schema %s: %w", schema, err)
		}
	}
	return applied, nil
}

// dumpTables writes the list of tables and all their rows to the backup archive. It omits the tables with
// [noBackupComment], unless withNoBackup is set.
func dumpTables(ctx context.Context, tx pgx.Tx, to *backupfile.Writer, withNoBackup bool) error {
	all, err := listTablesAndSequences(ctx, tx, withNoBackup)
	if err != nil {
		return err
	}
	if err := to.AddJSON(backupfile.TablesName, all); err != nil {
		return err
	}
	for _, t := range all.Tables {
		rows := to.Parts(t.entryName())
		if _, err := tx.Conn().PgConn().CopyTo(ctx, rows, `COPY `+t.quotedName()+` (`+t.quotedColumns()+`) TO STDOUT`); err != nil {
			return fmt.Errorf("write table %s.%s to the backup: %w", t.Schema, t.Name, err)
		}
		if err := rows.Close(); err != nil {
			return err
		}
	}
	return nil
}

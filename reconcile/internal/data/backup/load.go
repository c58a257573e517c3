package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/protocol/backupfile"
	"github.com/mesh-control/mesh/internal/store"
)

// Load replaces the rows of the database's tables with those in the backup.
//
// The database must be at the backup's migration version. The reader r must be positioned before the
// archive's database entries. tx needs write access to every table. If a plugin's tables have triggers or
// cyclic foreign keys, tx must belong to a superuser.
func Load(ctx context.Context, tx pgx.Tx, r *backupfile.Reader) error {
	missing, err := LoadExisting(ctx, tx, r)
	if err == nil && len(missing) > 0 {
		return fmt.Errorf("the backup contains %s, which no migration creates: "+
			"pass the plugin's complete SQL with --plugin-migrations PLUGIN=DIR", strings.Join(missing, ", "))
	}
	return err
}

// LoadExisting is like [Load], but skips the tables and sequences that the database lacks, and returns their
// names.
func LoadExisting(ctx context.Context, tx pgx.Tx, r *backupfile.Reader) (missing []string, err error) {
	var all databaseLayout
	for name := ""; name != backupfile.TablesName; {
		if name, _, err = r.Next(); err != nil {
			return nil, fmt.Errorf("find the list of database tables in the backup: %w", err)
		}
	}
	if err := r.JSON(&all); err != nil {
		return nil, err
	}
	if missing, err = missingRelations(ctx, tx, all); err != nil {
		return nil, err
	}
	// Turn off triggers and foreign key checks while loading. The backed-up rows already include the
	// triggers' effects and satisfy the foreign keys.
	if err := setReplicationRole(ctx, tx, "replica"); err != nil {
		return nil, err
	}
	if err := loadRows(ctx, tx, r, all.Tables, missing); err != nil {
		return nil, err
	}
	for _, s := range all.Sequences {
		// For a missing sequence, to_regclass returns NULL and setval does nothing.
		if _, err := tx.Exec(ctx, `SELECT setval(to_regclass($1), $2)`, pgx.Identifier{s.Schema, s.Name}.Sanitize(), s.Last); err != nil {
			return nil, fmt.Errorf("restore database sequence %s.%s: %w", s.Schema, s.Name, err)
		}
	}
	return missing, setReplicationRole(ctx, tx, "origin")
}

// missingRelations returns the quoted names of the tables and sequences that the database lacks.
func missingRelations(ctx context.Context, tx pgx.Tx, all databaseLayout) (missing []string, err error) {
	var names []string
	for _, t := range all.Tables {
		names = append(names, t.quotedName())
	}
	for _, s := range all.Sequences {
		names = append(names, pgx.Identifier{s.Schema, s.Name}.Sanitize())
	}
	return store.Value[[]string](ctx, tx, "check that the backed-up tables exist in the database",
		`SELECT array_agg(name) FROM unnest($1::text[]) name WHERE to_regclass(name) IS NULL`, names)
}

// setReplicationRole sets session_replication_role for the transaction, if the database user is a superuser.
func setReplicationRole(ctx context.Context, tx pgx.Tx, role string) error {
	return store.Exec(ctx, tx, "set PostgreSQL's session_replication_role for the restore",
		`SELECT set_config('session_replication_role', $1, true) WHERE current_setting('is_superuser')::boolean`, role)
}

// loadRows replaces the rows of all tables except those whose quoted names are in skip.
func loadRows(ctx context.Context, tx pgx.Tx, r *backupfile.Reader, all []table, skip []string) error {
	var names []string
	for _, t := range all {
		if !slices.Contains(skip, t.quotedName()) {
			names = append(names, t.quotedName())
		}
	}
	// CASCADE is required because tables outside this list (partitioned tables, and tables that the backup
	// omits) may have foreign keys to the truncated tables.
	if _, err := tx.Exec(ctx, `TRUNCATE `+strings.Join(names, ", ")+` CASCADE`); err != nil {
		return fmt.Errorf("truncate tables before loading the backup: %w", err)
	}
	name, _, err := r.Next()
	for _, t := range all {
		if err != nil || name != t.entryName() {
			continue // an empty table has no entry in the backup file
		}
		if slices.Contains(skip, t.quotedName()) {
			_, err = io.Copy(io.Discard, r.Joined(name))
		} else {
			_, err = tx.Conn().PgConn().CopyFrom(ctx, r.Joined(name), `COPY `+t.quotedName()+` (`+t.quotedColumns()+`) FROM STDIN`)
		}
		if err != nil {
			return fmt.Errorf("load table %s.%s from the backup: %w", t.Schema, t.Name, err)
		}
		name, _, err = r.Next()
	}
	if errors.Is(err, io.EOF) {
		return nil
	}
	if err == nil && strings.HasPrefix(name, backupfile.RowsName) {
		return fmt.Errorf("load backup: entry %s is a duplicate or is not listed in %s", name, backupfile.TablesName)
	}
	return err
}

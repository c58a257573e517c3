package store

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"regexp"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5"
)

// Migration is one schema change. Exactly one of SQL and Func must be set. Never edit a released migration:
// its checksum is recorded, and [Migrate] rejects a mismatch.
type Migration struct {
	Name string // <owner>/<nnnn>_<slug>
	SQL  string
	Func func(ctx context.Context, tx pgx.Tx) error
}

// Embedded loads each migrations/<nnnn>_<slug>.sql as a migration named <owner>/<nnnn>_<slug>. The file
// system must be an embed.FS, because read errors are ignored.
func Embedded(files fs.ReadFileFS, owner string) []Migration {
	return EmbeddedIn(files, "migrations", owner)
}

// EmbeddedIn is like [Embedded] for another directory, in a package that has the migrations of several owners.
func EmbeddedIn(files fs.ReadFileFS, dir, owner string) []Migration {
	names, _ := fs.Glob(files, dir+"/*.sql")
	out := make([]Migration, 0, len(names))
	for _, name := range names {
		text, _ := files.ReadFile(name)
		out = append(out, Migration{Name: owner + "/" + strings.TrimSuffix(path.Base(name), ".sql"), SQL: string(text)})
	}
	return out
}

var migrationName = regexp.MustCompile(`^([a-z][a-z0-9-]{0,63})/(\d{4})_[a-z0-9][a-z0-9_-]{0,95}$`)

// Owner returns the component that the migration belongs to, such as "inventory" for "inventory/0001_nodes".
// It returns "" if the name is malformed.
func (m Migration) Owner() string {
	if parts := migrationName.FindStringSubmatch(m.Name); parts != nil {
		return parts[1]
	}
	return ""
}

// CheckMigrations validates each migration's name, sequence number and body, and reports all problems
// together. It needs no database.
func CheckMigrations(migrations []Migration) error {
	var problems []error
	last := map[string]int{}
	seen := map[string]bool{}
	for _, m := range migrations {
		parts := migrationName.FindStringSubmatch(m.Name)
		if parts == nil {
			problems = append(problems, fmt.Errorf("migration %q: the name must be <owner>/<nnnn>_<slug>", m.Name))
			continue
		}
		if (m.SQL == "") == (m.Func == nil) {
			problems = append(problems, fmt.Errorf("migration %s: needs exactly one of the fields SQL and Func", m.Name))
		}
		if seen[m.Name] {
			problems = append(problems, fmt.Errorf("migration %s: listed twice", m.Name))
			continue
		}
		seen[m.Name] = true
		number, _ := strconv.Atoi(parts[2])
		if before, ok := last[parts[1]]; ok && number <= before {
			problems = append(problems, fmt.Errorf("migration %s: its number must be above %04d, the previous migration's number", m.Name, before))
		}
		last[parts[1]] = number
	}
	return errors.Join(problems...)
}

// Checksum hashes the name and SQL. For a Func migration, it covers only the name.
func (m Migration) Checksum() string {
	sum := sha256.Sum256([]byte(m.Name + "\x00" + m.SQL))
	return hex.EncodeToString(sum[:])
}

// isFinishing reports whether the migration must wait until the previous release can no longer return.
func (m Migration) isFinishing() bool { return strings.HasPrefix(m.SQL, "-- phase: finishing\n") }

// isRepeated reports whether the migration must run now, and again after each time that the previous release has run.
func (m Migration) isRepeated() bool { return strings.HasPrefix(m.SQL, "-- phase: repeated\n") }

// Migrate applies pending migrations in order, each in its own transaction. Applied migrations are recorded
// in <schema>.mesh_migrations. The schema is created if needed. An advisory lock makes concurrent calls safe.
func Migrate(ctx context.Context, pool *Pool, schema string, migrations []Migration) error {
	return migrate(ctx, pool, schema, migrations, false)
}

// Expand is [Migrate] for a database that the previous release may use again. It skips the finishing migrations, and applies
// the repeated ones without recording them. [Finish] completes both.
func Expand(ctx context.Context, pool *Pool, schema string, migrations []Migration) error {
	return migrate(ctx, pool, schema, migrations, true)
}

// Finish applies the migrations that [Expand] has left pending, in the caller's transaction.
func Finish(ctx context.Context, tx pgx.Tx, schema string, migrations []Migration) error {
	for _, m := range migrations {
		if !m.isFinishing() && !m.isRepeated() {
			continue
		}
		if err := applyMigration(ctx, tx, schema, m, true); err != nil {
			return fmt.Errorf("apply migration %s: %w", m.Name, err)
		}
	}
	return nil
}

func migrate(ctx context.Context, pool *Pool, schema string, migrations []Migration, mayRollBack bool) error {
	if err := CheckMigrations(migrations); err != nil {
		return err
	}
	if err := ensureMigrationsTable(ctx, pool, schema); err != nil {
		return fmt.Errorf("create the migrations table in database schema %s: %w", schema, err)
	}
	done, err := appliedChecksums(ctx, pool, schema)
	if err != nil {
		return fmt.Errorf("list applied migrations in database schema %s: %w", schema, err)
	}
	for _, m := range migrations {
		if done[m.Name] == m.Checksum() {
			continue // already applied; checking needs no lock, because mesh_migrations is append-only
		}
		if mayRollBack && m.isFinishing() {
			continue
		}
		record := !mayRollBack || !m.isRepeated()
		if err := applyMigrationWithRetries(ctx, pool, schema, m, record); err != nil {
			return fmt.Errorf("apply migration %s: %w", m.Name, err)
		}
	}
	return nil
}

// appliedChecksums returns the checksums of the applied migrations, by name.
func appliedChecksums(ctx context.Context, pool *Pool, schema string) (map[string]string, error) {
	rows, err := pool.Query(ctx, `SELECT name, checksum FROM `+quoteIdentifier(schema)+`.mesh_migrations`)
	if err != nil {
		return nil, err
	}
	done := map[string]string{}
	var name, checksum string
	_, err = pgx.ForEachRow(rows, []any{&name, &checksum}, func() error {
		done[name] = checksum
		return nil
	})
	return done, err
}

// lockMigrations takes a transaction-level advisory lock. A session-level lock could leak behind a connection
// pooler.
func lockMigrations(ctx context.Context, tx pgx.Tx, schema string) error {
	_, err := tx.Exec(ctx, `SELECT pg_advisory_xact_lock(hashtext('mesh_migrations'), hashtext($1))`, schema)
	return err
}

func ensureMigrationsTable(ctx context.Context, pool *Pool, schema string) error {
	return pool.Tx(ctx, func(tx pgx.Tx) error {
		if err := lockMigrations(ctx, tx, schema); err != nil {
			return err
		}
		var ready bool
		err := tx.QueryRow(ctx, `SELECT to_regclass($1) IS NOT NULL`, quoteIdentifier(schema)+".mesh_migrations").Scan(&ready)
		if err != nil || ready {
			return err
		}
		return createMigrationsTable(ctx, tx, schema)
	})
}

func createMigrationsTable(ctx context.Context, tx pgx.Tx, schema string) error {
	s := quoteIdentifier(schema)
	var exists bool
	if err := tx.QueryRow(ctx, `SELECT to_regnamespace($1) IS NOT NULL`, s).Scan(&exists); err != nil {
		return err
	}
	// Avoid CREATE SCHEMA IF NOT EXISTS, which requires the CREATE privilege even if the schema exists.
	if !exists {
		if _, err := tx.Exec(ctx, `CREATE SCHEMA `+s); err != nil {
			return err
		}
	}
	// The SQL function mesh_now must be STABLE, or PostgreSQL cannot use an index for comparisons with it.
	_, err := tx.Exec(ctx, `
CREATE FUNCTION `+s+`.mesh_now() RETURNS timestamptz LANGUAGE sql STABLE
  AS $$ SELECT pg_catalog.statement_timestamp() $$;
CREATE TABLE `+s+`.mesh_migrations (
  name text PRIMARY KEY,
  checksum text NOT NULL,
  applied_at timestamptz NOT NULL DEFAULT `+s+`.mesh_now()
);
CREATE FUNCTION `+s+`.mesh_migrations_append_only() RETURNS trigger LANGUAGE plpgsql
  AS $$ BEGIN RAISE EXCEPTION 'mesh_migrations is append-only'; END $$;
CREATE TRIGGER append_only BEFORE UPDATE OR DELETE ON `+s+`.mesh_migrations
  FOR EACH STATEMENT EXECUTE FUNCTION `+s+`.mesh_migrations_append_only();
CREATE TRIGGER no_truncate BEFORE TRUNCATE ON `+s+`.mesh_migrations
  FOR EACH STATEMENT EXECUTE FUNCTION `+s+`.mesh_migrations_append_only();`)
	return err
}

const maxMigrationAttempts = 5

// applyMigrationWithRetries retries after a deadlock. During an upgrade, a running controller may lock the
// migration's tables in another order.
func applyMigrationWithRetries(ctx context.Context, pool *Pool, schema string, m Migration, record bool) error {
	return RetryTx(maxMigrationAttempts, func() error {
		return pool.Tx(ctx, func(tx pgx.Tx) error { return applyMigration(ctx, tx, schema, m, record) })
	})
}

func applyMigration(ctx context.Context, tx pgx.Tx, schema string, m Migration, record bool) error {
	if err := lockMigrations(ctx, tx, schema); err != nil {
		return err
	}
	s := quoteIdentifier(schema)
	var known string
	err := tx.QueryRow(ctx, `SELECT checksum FROM `+s+`.mesh_migrations WHERE name = $1`, m.Name).Scan(&known)
	switch {
	case err == nil && known == m.Checksum():
		return nil
	case err == nil:
		return errors.New("migration was changed after it was applied; add a new migration with the next number instead")
	case !errors.Is(err, pgx.ErrNoRows):
		return err
	}
	if _, err := tx.Exec(ctx, `SET LOCAL search_path TO `+s+`, public`); err != nil {
		return err
	}
	if m.Func != nil {
		err = m.Func(ctx, tx)
	} else {
		_, err = tx.Exec(ctx, m.SQL)
	}
	if err != nil || !record {
		return err
	}
	_, err = tx.Exec(ctx, `INSERT INTO `+s+`.mesh_migrations (name, checksum) VALUES ($1, $2)`, m.Name, m.Checksum())
	return err
}

func quoteIdentifier(name string) string { return pgx.Identifier{name}.Sanitize() }

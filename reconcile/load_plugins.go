package reconcile

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/protocol/backupfile"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/data/backup"
)

// PluginOptions controls how plugin tables are restored. It is needed when a backup lists a plugin's
// migrations without including their SQL.
type PluginOptions struct {
	// Migrations maps a plugin's name to the directory of its migration files. An SQL migration is named
	// <nnnn>_<slug>.sql.
	//
	// A migration written in Go needs a stand-in file, <nnnn>_<slug>.func.sql, that makes the same schema
	// changes in SQL. Leave the file empty if the migration does not change the schema.
	Migrations map[string]string
	// Discard lists plugins whose tables are not restored. If it is set, load the backup with
	// [backup.LoadExisting], which skips missing tables.
	Discard []string
}

// Apply applies the plugin options to a copy of a backup's summary. For each plugin in o.Discard, it removes
// the plugin's migrations. For each plugin in o.Migrations, it loads the migration SQL from the directory
// listed there. Pass the result to [CheckMigrations] and [LoadBackup].
func (o PluginOptions) Apply(summary backupfile.Summary) (backupfile.Summary, error) {
	if err := o.checkPluginNames(summary); err != nil {
		return summary, err
	}
	out := summary
	out.Migrations, out.Checksums, out.PluginSQL = map[string][]string{}, map[string]string{}, map[string]string{}
	maps.Copy(out.Migrations, summary.Migrations)
	maps.Copy(out.Checksums, summary.Checksums)
	maps.Copy(out.PluginSQL, summary.PluginSQL)
	out.Migrations[extension.Schema] = slices.DeleteFunc(slices.Clone(summary.Migrations[extension.Schema]), func(name string) bool {
		return slices.Contains(o.Discard, extensionOfMigration(name))
	})
	for _, name := range out.Migrations[extension.Schema] {
		dir, supplied := o.Migrations[extensionOfMigration(name)]
		if !supplied {
			continue
		}
		script, checksum, err := readMigration(dir, name)
		if _, inBackup := summary.PluginSQL[name]; inBackup && errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return summary, err
		}
		out.PluginSQL[name], out.Checksums[name] = script, checksum
		if want, recorded := summary.Checksums[name]; recorded && want != checksum {
			return summary, fmt.Errorf("migration %s in %s does not match the backup's checksum: "+
				"use the files that the controller was built with", name, dir)
		}
	}
	return out, nil
}

// checkPluginNames checks that the options name only plugins that are in the backup. Built-in extensions do
// not count as plugins. If they did, naming one would bypass the check that rejects backups from a newer Mesh
// release.
func (o PluginOptions) checkPluginNames(summary backupfile.Summary) error {
	known, err := knownMigrations()
	if err != nil {
		return err
	}
	var plugins []string
	for _, name := range summary.Migrations[extension.Schema] {
		if owner := extensionOfMigration(name); !hasMigrationOfExtension(known[extension.Schema], owner) && !slices.Contains(plugins, owner) {
			plugins = append(plugins, owner)
		}
	}
	for _, name := range append(slices.Sorted(maps.Keys(o.Migrations)), o.Discard...) {
		if !slices.Contains(plugins, name) {
			return fmt.Errorf("the backup has no plugin %q (it has: %s)", name, cmp.Or(strings.Join(plugins, ", "), "none"))
		}
	}
	return nil
}

// readMigration returns the SQL of the named migration in dir, and the checksum that a controller records for it.
func readMigration(dir, name string) (script, checksum string, err error) {
	base := filepath.Join(dir, filepath.Base(name))
	text, err := os.ReadFile(base + ".sql")
	if err == nil {
		return string(text), store.Migration{Name: name, SQL: string(text)}.Checksum(), nil
	}
	if text, funcErr := os.ReadFile(base + ".func.sql"); funcErr == nil {
		return string(text), goFuncMigrationChecksum(name), nil
	}
	return "", "", fmt.Errorf("read migration %s: %w (if it is a Go function, put its schema changes in %s.func.sql)", name, err, base)
}

// goFuncMigrationChecksum returns the checksum of a migration written as a Go function. It covers only the
// migration's name.
func goFuncMigrationChecksum(name string) string { return store.Migration{Name: name}.Checksum() }

// pluginMigrationFromBackup reconstructs a plugin's database migration from the SQL stored in the backup. The
// checksum matches the original's, so the restored controller recognises the migration as already applied.
func pluginMigrationFromBackup(summary backupfile.Summary, name string) (store.Migration, error) {
	script, ok := summary.PluginSQL[name]
	if !ok {
		return store.Migration{}, fmt.Errorf("the backup does not contain the SQL of migration %[1]s: if %[2]s is a plugin, "+
			"pass its migration files with --plugin-migrations %[2]s=DIR, or omit its data with --discard-plugin %[2]s; "+
			"otherwise the backup was written by a newer release (%[3]s), so restore it with that release or a later one",
			name, extensionOfMigration(name), summary.Version)
	}
	if summary.Checksums[name] != goFuncMigrationChecksum(name) {
		return store.Migration{Name: name, SQL: script}, nil
	}
	return store.Migration{Name: name, Func: func(ctx context.Context, tx pgx.Tx) error {
		_, err := tx.Exec(ctx, script)
		return err
	}}, nil
}

// recordPluginSQL stores the plugin migration SQL used by this restore. Later backups then include it and can
// be restored without [PluginOptions].
func recordPluginSQL(ctx context.Context, tx pgx.Tx, summary backupfile.Summary) error {
	for name, script := range summary.PluginSQL {
		if err := backup.RecordPluginSQL(ctx, tx, name, script); err != nil {
			return err
		}
	}
	return nil
}

// dropPluginObjects cleans up after an interrupted restore. It drops the schemas that plugins created, and
// the tables that plugins added to the public schema. pool must connect as the controller's database role,
// which owns these objects.
func dropPluginObjects(ctx context.Context, pool *store.Pool) error {
	var script string
	err := pool.QueryRow(ctx, `
SELECT concat(
  (SELECT string_agg(format('DROP SCHEMA %I CASCADE;', nspname), '') FROM pg_namespace
   WHERE pg_get_userbyid(nspowner) = current_user AND nspname !~ '^(pg_|information_schema$|public$)'),
  (SELECT string_agg(format('DROP TABLE IF EXISTS public.%I CASCADE;', tablename), '') FROM pg_tables
   WHERE tableowner = current_user AND schemaname = 'public'))`).Scan(&script)
	if err == nil {
		_, err = pool.Exec(ctx, script)
	}
	if err != nil {
		return fmt.Errorf("drop plugin tables left by an interrupted restore: %w", err)
	}
	return nil
}

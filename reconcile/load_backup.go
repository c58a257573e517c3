package reconcile

import (
	"context"
	"crypto/ed25519"
	"fmt"
	"log/slog"
	"maps"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/catalogue"
	"github.com/mesh-control/mesh/internal/protocol/backupfile"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// newUnconfiguredExtensionHost registers the built-in extensions with an empty configuration. The returned
// extension.Host is for inspection and must not be started.
func newUnconfiguredExtensionHost(plugins ...extension.Extension) (*extension.Host, error) {
	zeroKey := make(ed25519.PrivateKey, ed25519.PrivateKeySize)
	c := &Controller{config: Config{DeclarationKey: zeroKey, RegistryKey: zeroKey, Plugins: plugins}, log: slog.New(slog.DiscardHandler)}
	return c.registerExtensions()
}

// knownMigrations returns this release's migrations, keyed by schema.
func knownMigrations() (map[string][]store.Migration, error) {
	host, err := newUnconfiguredExtensionHost()
	if err != nil {
		return nil, err
	}
	return map[string][]store.Migration{extension.Schema: host.Migrations(), catalogue.Schema: catalogue.Migrations()}, nil
}

// Migrate applies all of the controller's migrations, including the finishing ones.
func Migrate(ctx context.Context, pool *store.Pool) error {
	known, err := knownMigrations()
	if err != nil {
		return err
	}
	return store.Migrate(ctx, pool, extension.Schema, known[extension.Schema])
}

// CheckMigrations returns an error if this Mesh release cannot recreate a backup's tables. That happens if a
// newer release wrote the backup, or if the SQL of a plugin migration is missing. [PluginOptions] can supply
// the missing SQL.
func CheckMigrations(summary backupfile.Summary) error {
	known, err := knownMigrations()
	if err != nil {
		return err
	}
	_, err = migrationsAtBackup(known, summary)
	return err
}

// migrationsAtBackup returns the migrations that the backed-up database had applied, keyed by database
// schema. They are in the order that a new controller would apply them: built-in migrations first, then
// plugin migrations.
func migrationsAtBackup(known map[string][]store.Migration, summary backupfile.Summary) (map[string][]store.Migration, error) {
	atBackup := map[string][]store.Migration{}
	var pluginMigrations []string
	for _, schema := range slices.Sorted(maps.Keys(summary.Migrations)) {
		applied := summary.Migrations[schema]
		atBackup[schema] = slices.DeleteFunc(slices.Clone(known[schema]), func(m store.Migration) bool {
			return !slices.Contains(applied, m.Name)
		})
		for _, name := range applied {
			if slices.ContainsFunc(known[schema], func(m store.Migration) bool { return m.Name == name }) {
				continue
			}
			if schema != extension.Schema || hasMigrationOfExtension(known[schema], extensionOfMigration(name)) {
				return nil, fmt.Errorf("the backup was written by a newer release (%s) and has unknown migration %s: "+
					"restore it with that release or a later one", summary.Version, name)
			}
			pluginMigrations = append(pluginMigrations, name)
		}
	}
	for _, name := range pluginMigrations {
		m, err := pluginMigrationFromBackup(summary, name)
		if err != nil {
			return nil, err
		}
		atBackup[extension.Schema] = append(atBackup[extension.Schema], m)
	}
	return atBackup, nil
}

func extensionOfMigration(name string) string { return store.Migration{Name: name}.Owner() }

func hasMigrationOfExtension(migrations []store.Migration, extensionName string) bool {
	return slices.ContainsFunc(migrations, func(m store.Migration) bool { return m.Owner() == extensionName })
}

// Databases holds connection URLs for the same database: one for each schema owner and one for the superuser.
type Databases struct{ Controller, Catalogue, Superuser string }

// LoadBackup restores the database from a backup. It recreates the PostgreSQL schemas at the backup's
// migration version, calls load in a transaction to fill the tables, and then applies newer migrations. It is
// safe to rerun as long as the database is not in use yet.
func LoadBackup(ctx context.Context, databases Databases, summary backupfile.Summary, load func(context.Context, pgx.Tx) error) error {
	known, err := knownMigrations()
	if err != nil {
		return err
	}
	atBackup, err := migrationsAtBackup(known, summary)
	if err != nil {
		return err
	}
	if err := withPool(ctx, databases.Controller, dropPluginObjects); err != nil {
		return err
	}
	err = withPool(ctx, databases.Superuser, func(ctx context.Context, pool *store.Pool) error {
		if err := dropSchemas(ctx, pool); err != nil {
			return err
		}
		if err := databases.migrate(ctx, atBackup); err != nil {
			return err
		}
		return pool.Tx(ctx, func(tx pgx.Tx) error { return load(ctx, tx) })
	})
	if err != nil {
		return err
	}
	if err := databases.migrate(ctx, known); err != nil {
		return err
	}
	err = withPool(ctx, databases.Controller, func(ctx context.Context, pool *store.Pool) error {
		return pool.Tx(ctx, func(tx pgx.Tx) error { return recordPluginSQL(ctx, tx, summary) })
	})
	if err != nil {
		return err
	}
	return withPool(ctx, databases.Catalogue, catalogue.Migrate) // also grants the controller read access
}

// dropSchemas drops the database schemas left by an interrupted restore, which also clears the record of
// applied migrations. Otherwise, migrations newer than the backup could stay marked as applied, and the
// reloaded rows would never be migrated.
func dropSchemas(ctx context.Context, pool *store.Pool) error {
	for _, name := range []string{extension.Schema, catalogue.Schema} {
		if _, err := pool.Exec(ctx, `DROP SCHEMA IF EXISTS `+pgx.Identifier{name}.Sanitize()+` CASCADE`); err != nil {
			return fmt.Errorf("drop database schema %s before loading the backup: %w", name, err)
		}
	}
	return nil
}

func (d Databases) migrate(ctx context.Context, migrations map[string][]store.Migration) error {
	for name, url := range map[string]string{extension.Schema: d.Controller, catalogue.Schema: d.Catalogue} {
		err := withPool(ctx, url, func(ctx context.Context, pool *store.Pool) error {
			return store.Migrate(ctx, pool, name, migrations[name])
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// withPool opens a connection pool, passes it to fn and closes it afterwards.
func withPool(ctx context.Context, url string, fn func(context.Context, *store.Pool) error) error {
	pool, err := store.WaitOpen(ctx, url)
	if err != nil {
		return err
	}
	defer pool.Close()
	return fn(ctx, pool)
}

package backup

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/mesh-control/mesh/internal/protocol/backupfile"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// RecordPluginSQL stores the SQL of a plugin's migration for later backups.
func RecordPluginSQL(ctx context.Context, tx pgx.Tx, name, script string) error {
	return store.Exec(ctx, tx, "store SQL of plugin migration "+name+" for future backups", `
INSERT INTO mesh.plugin_migrations (name, script) VALUES ($1, $2) ON CONFLICT (name) DO UPDATE SET script = excluded.script`, name, script)
}

// RecordPlugins stores the SQL of every applied plugin migration in the database, for use in backups. This
// includes migrations applied by older Mesh releases, which did not store the SQL.
func RecordPlugins(ctx context.Context, pool *store.Pool, plugins []extension.Extension) error {
	for _, plugin := range plugins {
		for _, m := range plugin.Migrations {
			if m.Func != nil {
				continue // migrations written as Go functions are recorded by RecordingFuncs instead
			}
			_, err := pool.Exec(ctx, `
INSERT INTO mesh.plugin_migrations (name, script) SELECT name, $3 FROM mesh.mesh_migrations WHERE name = $1 AND checksum = $2
ON CONFLICT (name) DO UPDATE SET script = excluded.script`, m.Name, m.Checksum(), m.SQL)
			if err != nil {
				return fmt.Errorf("store SQL of plugin migration %s for future backups: %w", m.Name, err)
			}
		}
	}
	return nil
}

// RecordingFuncs returns a copy of plugins with a wrapper around each migration that is a Go function. The
// wrapper saves the DDL statements that the migration executes, so that a restore can replay them.
func RecordingFuncs(plugins []extension.Extension) []extension.Extension {
	plugins = slices.Clone(plugins)
	for i := range plugins {
		plugins[i].Migrations = slices.Clone(plugins[i].Migrations)
		for j, m := range plugins[i].Migrations {
			if m.Func == nil {
				continue
			}
			plugins[i].Migrations[j].Func = func(ctx context.Context, tx pgx.Tx) error {
				recorder := &ddlRecorder{Tx: tx}
				if err := m.Func(ctx, recorder); err != nil {
					return err
				}
				return RecordPluginSQL(ctx, tx, m.Name, recorder.script.String())
			}
		}
	}
	return plugins
}

// ddlKeyword matches SQL statements that may create or change database objects. It also matches search_path,
// because that setting selects the PostgreSQL schema for later statements.
var ddlKeyword = regexp.MustCompile(`(?i)\b(create|alter|drop|grant|revoke|search_path)\b`)

// ddlRecorder wraps a transaction and records its schema changes (DDL), so that a restore can replay them. It
// records only the SQL text, because DDL cannot have query parameters. It skips row changes, because the
// backup already contains the rows.
type ddlRecorder struct {
	pgx.Tx
	script strings.Builder
}

func (r *ddlRecorder) Exec(ctx context.Context, sql string, arguments ...any) (pgconn.CommandTag, error) {
	tag, err := r.Tx.Exec(ctx, sql, arguments...)
	if err == nil && len(arguments) == 0 && ddlKeyword.MatchString(sql) {
		r.script.WriteString(sql + "\n;\n") // the semicolon gets its own line in case sql ends in a -- comment
	}
	return tag, err
}

// addPluginMigrationsToSummary adds the migrations' checksums and the plugins' SQL to summary.
func addPluginMigrationsToSummary(ctx context.Context, tx pgx.Tx, summary *backupfile.Summary) error {
	rows, err := tx.Query(ctx, `SELECT name, checksum, script FROM mesh.mesh_migrations LEFT JOIN mesh.plugin_migrations USING (name)`)
	if err != nil {
		return fmt.Errorf("read plugin migrations: %w", err)
	}
	summary.Checksums, summary.PluginSQL = map[string]string{}, map[string]string{}
	var name, checksum string
	var script *string
	_, err = pgx.ForEachRow(rows, []any{&name, &checksum, &script}, func() error {
		summary.Checksums[name] = checksum
		if script != nil {
			summary.PluginSQL[name] = *script
		}
		return nil
	})
	if err != nil {
		return fmt.Errorf("read plugin migrations: %w", err)
	}
	return nil
}

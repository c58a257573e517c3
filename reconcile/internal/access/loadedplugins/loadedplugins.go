// Package loadedplugins records the controller's plugins, so that none disappears unnoticed with its admission rules and sinks.
//
// A new controller that lacks a recorded plugin refuses to start, and its host rolls it back. A controller that has run before
// starts anyway, and `mesh doctor` reports an error: it is the target of a rollback, perhaps because of that plugin, and refusing
// would leave the mesh without a controller. So does the first controller after a restore, which has no predecessor.
package loadedplugins

import (
	"context"
	"embed"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/placement"
)

//go:embed migrations/*.sql
var migrations embed.FS

const name = "loaded-plugins"

// Controller describes the running program.
type Controller struct {
	Version string
	Plugins []extension.Extension
	Sources map[string]string  // digests of the added plugins, by ID
	Weights map[string]float64 // configured, by scorer ID
}

// Extension returns the extension for the controller to register.
func (c Controller) Extension() extension.Extension {
	return extension.Extension{
		Name: name, Migrations: extension.Migrations(migrations, name), SelfCheck: c.selfCheck,
		Catalog: extension.Catalog{Actions: []string{api.PluginForget.Action}},
		AfterRestore: func(ctx context.Context, _ *extension.Context, tx pgx.Tx, _ extension.Restore) error {
			_, err := tx.Exec(ctx, `DELETE FROM mesh.started_controllers`) // lets the backup's controller start, whichever it is
			return err
		},
		API: func(*extension.Context) []extension.Method {
			return []extension.Method{
				extension.Handle(api.PluginList, extension.Options{}, func(ctx context.Context, m *extension.MethodContext, _ api.None) (api.Plugins, error) {
					return c.list(ctx, m.Tx)
				}),
				extension.Handle(api.PluginForget, extension.Options{}, forget),
			}
		},
	}
}

func (c Controller) ids() []string {
	ids := []string{}
	for _, plugin := range c.Plugins {
		ids = append(ids, plugin.PluginID())
	}
	slices.Sort(ids)
	return ids
}

// CheckMayStart refuses a new controller that lacks a plugin. Call it before the migrations, which a rollback does not undo.
// It may therefore read only columns that every release with these tables has.
func (c Controller) CheckMayStart(ctx context.Context, pool *store.Pool) error {
	var migrated bool
	if err := pool.QueryRow(ctx, `SELECT to_regclass('mesh.required_plugins') IS NOT NULL`).Scan(&migrated); err != nil {
		return fmt.Errorf("read the required plugins: %w", err)
	}
	if !migrated {
		return nil
	}
	var missing []string
	var exempt bool
	err := pool.QueryRow(ctx, `
SELECT ARRAY(SELECT id FROM mesh.required_plugins WHERE NOT forgotten AND id <> ALL ($2::text[]) ORDER BY id),
  (SELECT coalesce(bool_or(version = $1 AND plugins = $2::text[]), true) FROM mesh.started_controllers)`, c.Version, c.ids()).Scan(&missing, &exempt)
	if err != nil {
		return fmt.Errorf("read the required plugins: %w", err)
	}
	if len(missing) > 0 && !exempt {
		return fmt.Errorf("this controller lacks the mesh's plugin %s: %s", strings.Join(missing, " and "), remedy(missing[0]))
	}
	return nil
}

func remedy(id string) string {
	return "add it with mesh-genesis plugin add PATH, or drop it with mesh plugin forget " + id
}

// RecordStart makes the plugins required. Call it once all of them have started.
func (c Controller) RecordStart(ctx context.Context, pool *store.Pool) error {
	return store.Exec(ctx, pool, "record the controller's plugins", `
WITH started AS (INSERT INTO mesh.started_controllers (version, plugins) VALUES ($1, $2::text[]) ON CONFLICT DO NOTHING RETURNING 1),
  removed AS (DELETE FROM mesh.required_plugins WHERE forgotten AND id <> ALL ($2::text[]))
INSERT INTO mesh.required_plugins (id) SELECT unnest($2::text[])
ON CONFLICT (id) DO UPDATE SET forgotten = false WHERE EXISTS (SELECT FROM started)`, c.Version, c.ids())
}

func (c Controller) list(ctx context.Context, q extension.Queryer) (api.Plugins, error) {
	var required []string
	if err := q.QueryRow(ctx, `SELECT ARRAY(SELECT id FROM mesh.required_plugins WHERE NOT forgotten)`).Scan(&required); err != nil {
		return api.Plugins{}, fmt.Errorf("read the required plugins: %w", err)
	}
	out := api.Plugins{Plugins: []api.Plugin{}}
	for _, id := range slices.Compact(slices.Sorted(slices.Values(append(c.ids(), required...)))) {
		plugin := api.Plugin{ID: id, Required: slices.Contains(required, id), Source: c.Sources[id]}
		for _, e := range c.Plugins {
			if e.PluginID() == id {
				plugin.Loaded = true
				for _, part := range e.Parts {
					plugin.Parts = append(plugin.Parts, part.String())
				}
			}
		}
		out.Plugins = append(out.Plugins, plugin)
	}
	return out, nil
}

func forget(ctx context.Context, m *extension.MethodContext, in api.PluginRef) (api.None, error) {
	updated, err := m.Tx.Exec(ctx, `UPDATE mesh.required_plugins SET forgotten = true WHERE id = $1`, in.ID)
	if err != nil {
		return api.None{}, fmt.Errorf("forget plugin %s: %w", in.ID, err)
	}
	if updated.RowsAffected() == 0 {
		return api.None{}, &api.Error{Code: api.CodeNotFound, Message: fmt.Sprintf("there is no plugin %q", in.ID), Remedy: "see mesh plugin ls"}
	}
	return api.None{}, nil
}

func (c Controller) selfCheck(ctx context.Context, ext *extension.Context) ([]api.Finding, error) {
	list, err := c.list(ctx, ext.Store)
	if err != nil {
		return nil, err
	}
	findings := c.checkWeights(ext.Registry)
	for _, plugin := range list.Plugins {
		if !plugin.Loaded {
			findings = append(findings, api.Finding{
				Check: "plugins.missing", Severity: extension.SeverityError, Fix: remedy(plugin.ID),
				Message: "the controller runs without the plugin " + plugin.ID + ", so its rules do not apply",
			})
		}
	}
	return findings, nil
}

// checkWeights only warns of an unknown scorer, because a controller must start after that scorer's plugin is removed.
func (c Controller) checkWeights(registry extension.Registry) (findings []api.Finding) {
	known := slices.Sorted(maps.Keys(placement.DefaultWeights()))
	for _, scheduler := range extension.Schedulers(registry) {
		known = append(known, scheduler.ScorerIDs()...)
	}
	for _, id := range slices.Sorted(maps.Keys(c.Weights)) {
		if !slices.Contains(known, id) {
			findings = append(findings, api.Finding{
				Check: "plugins.unknown-scorer", Severity: extension.SeverityWarning,
				Message: "the controller has a weight for " + id + ", which is not a scorer",
				Fix:     "in its setting placing-weights, choose from " + strings.Join(known, ", "),
			})
		}
	}
	return findings
}

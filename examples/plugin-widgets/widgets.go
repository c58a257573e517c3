// Package widgets is an example controller plugin that stores and counts widgets per tenant.
package widgets

import (
	"context"
	"embed"
	"fmt"
	"regexp"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

//go:embed migrations/*.sql
var migrations embed.FS

// ID identifies the plugin. It prefixes the plugin's routes, actions and table names.
const ID = "acme"

const (
	reconcilerName  = "acme.widgets"
	sweepKey        = "sweep"   // work queue key that triggers a recount of every tenant's widgets
	tenantKeyPrefix = "tenant/" // keeps a tenant named "sweep" distinct from sweepKey
	deleteBatchSize = 100       // rows deleted per call
)

// PokeIn names a tenant's widget, which is created if it does not exist.
type PokeIn struct {
	TenantID string `json:"tenantId"`
	WidgetID string `json:"widgetId"`
}

// PokeOut identifies the widget that [Poke] created or found.
type PokeOut struct {
	Poked string `json:"poked"`
}

// Poke creates a widget. Call it with Poke.At(ID).Do(ctx, client, in).
var Poke = api.Call[PokeIn, PokeOut]{Group: "widgets", Method: "poke", Action: "mesh:acme:poke", Kind: api.Mutation}

// CountIn is a request to count a tenant's widgets.
type CountIn struct {
	TenantID string `json:"tenantId"`
}

// CountOut is the number of a tenant's widgets.
type CountOut struct {
	Widgets int `json:"widgets"`
}

// Count returns the number of a tenant's widgets as of the last recount.
var Count = api.Call[CountIn, CountOut]{Group: "widgets", Method: "count", Action: "mesh:acme:read", Kind: api.Query}

// Plugin returns the extension to pass to controller.Main.
func Plugin() extension.Extension {
	return extension.Plugin(ID, extension.Extension{
		Migrations: extension.Migrations(migrations, ID),
		API: func(*extension.Context) []extension.Method {
			return []extension.Method{
				extension.Handle(Poke, extension.Options{
					Resources: extension.On("tenant", func(in PokeIn) string { return in.TenantID }),
					Validate:  extension.Valid(validateWidgetRequest),
				}, handleCreateWidget),
				extension.Handle(Count, extension.Options{
					Resources: extension.On("tenant", func(in CountIn) string { return in.TenantID }),
				}, readTenantWidgetCount),
			}
		},
		Reconcilers: []extension.Reconciler{{
			Name: reconcilerName, ShardBy: extension.ShardNone, Run: recountWidgets, Periodic: []extension.Periodic{{Key: sweepKey, Every: 10 * time.Minute}},
		}},
		Catalog: extension.Catalog{Actions: []string{Poke.Action, Count.Action}},
		CLI: []api.CLICommand{
			{Name: "poke", Summary: "Poke a widget", Group: "Widgets", Method: "plugins/acme/widgets/poke"},
			{Name: "count-widgets", Summary: "Print the number of a tenant's widgets", Group: "Widgets", Method: "plugins/acme/widgets/count"},
		},
		SelfCheck:     checkForTooManyWidgets,
		TenantDeleted: deleteTenantWidgets,
		AfterRestore:  publishRestoreEvent,
	})
}

var (
	tenantPattern = regexp.MustCompile(`^[A-Za-z0-9._:-]{1,128}$`)
	widgetPattern = regexp.MustCompile(`^[a-z0-9-]{1,64}$`)
)

func validateWidgetRequest(in PokeIn) error {
	switch {
	case !tenantPattern.MatchString(in.TenantID):
		return fmt.Errorf("tenantId %q must match %s", in.TenantID, tenantPattern)
	case !widgetPattern.MatchString(in.WidgetID):
		return fmt.Errorf("widgetId %q must match %s", in.WidgetID, widgetPattern)
	}
	return nil
}

// handleCreateWidget inserts the widget, publishes an event and queues a recount, in one transaction.
func handleCreateWidget(ctx context.Context, c *extension.MethodContext, in PokeIn) (PokeOut, error) {
	out := PokeOut{Poked: in.WidgetID}
	_, err := c.Tx.Exec(ctx, `INSERT INTO mesh.plg_acme_widgets (id, tenant) VALUES ($1, $2) ON CONFLICT DO NOTHING`, in.WidgetID, in.TenantID)
	if err != nil {
		return out, fmt.Errorf("create widget %s: %w", in.WidgetID, err)
	}
	err = c.Events.Publish(ctx, c.Tx, extension.Event{
		Type: "acme.widget-poked", Tenant: in.TenantID, Subject: extension.Resource{Type: "widget", ID: in.WidgetID},
		Data: map[string]string{"widgetId": in.WidgetID},
	})
	if err != nil {
		return out, err
	}
	return out, c.Work.Enqueue(ctx, c.Tx, reconcilerName, tenantKeyPrefix+in.TenantID, time.Time{})
}

func readTenantWidgetCount(ctx context.Context, c *extension.MethodContext, in CountIn) (CountOut, error) {
	var out CountOut
	row := c.Tx.QueryRow(ctx, `SELECT coalesce(max(widgets), 0) FROM mesh.plg_acme_counts WHERE tenant = $1`, in.TenantID)
	if err := row.Scan(&out.Widgets); err != nil {
		return out, fmt.Errorf("read the widget count for tenant %s: %w", in.TenantID, err)
	}
	return out, nil
}

// publishRestoreEvent runs after a restore from backup. It notifies subscribers that widgets created since
// the backup no longer exist. Mesh itself backs up and restores the plugin's tables.
func publishRestoreEvent(ctx context.Context, c *extension.Context, tx pgx.Tx, restore extension.Restore) error {
	return c.Events.Publish(ctx, tx, extension.Event{
		Type: "acme.widgets-restored", Subject: extension.Resource{Type: "backup", ID: restore.Backup},
		Data: map[string]time.Time{"asOf": restore.BackupTime},
	})
}

// recountWidgets updates the stored widget count of the tenant named in key, or of every tenant if key is
// sweepKey. It counts rows instead of processing events, so running it twice is harmless.
func recountWidgets(ctx context.Context, run *extension.Run, key string) (string, error) {
	return extension.Done, run.Tx(ctx, func(tx pgx.Tx) error {
		_, err := tx.Exec(ctx, `
INSERT INTO mesh.plg_acme_counts (tenant, widgets)
SELECT tenant, count(*) FROM mesh.plg_acme_widgets WHERE $1 = $2 OR tenant = $3 GROUP BY tenant
ON CONFLICT (tenant) DO UPDATE SET widgets = excluded.widgets`, key, sweepKey, strings.TrimPrefix(key, tenantKeyPrefix))
		if err != nil {
			return fmt.Errorf("recount widgets for work queue key %s: %w", key, err)
		}
		return nil
	})
}

func checkForTooManyWidgets(ctx context.Context, c *extension.Context) (findings []api.Finding, err error) {
	err = c.Transact(ctx, func(tx pgx.Tx) error {
		var widgets int
		if err := tx.QueryRow(ctx, `SELECT coalesce(sum(widgets), 0)::bigint FROM mesh.plg_acme_counts`).Scan(&widgets); err != nil {
			return fmt.Errorf("count widgets: %w", err)
		}
		if widgets > 1_000_000 {
			findings = append(findings, api.Finding{
				Check: "acme.widgets", Severity: extension.SeverityWarning, Count: widgets,
				Message: "there are more than a million widgets", Fix: "delete tenants whose widgets are no longer needed",
			})
		}
		return nil
	})
	return findings, err
}

// deleteTenantWidgets removes a deleted tenant's widgets, one batch per call.
func deleteTenantWidgets(ctx context.Context, c *extension.Context, tenant string) (string, error) {
	outcome := extension.Done
	err := c.Transact(ctx, func(tx pgx.Tx) error {
		deleted, err := tx.Exec(ctx, `
DELETE FROM mesh.plg_acme_widgets WHERE id IN (SELECT id FROM mesh.plg_acme_widgets WHERE tenant = $1 LIMIT $2)`, tenant, deleteBatchSize)
		if err == nil && deleted.RowsAffected() == deleteBatchSize {
			outcome = extension.SyncAgain
			return nil
		}
		if err == nil {
			_, err = tx.Exec(ctx, `DELETE FROM mesh.plg_acme_counts WHERE tenant = $1`, tenant)
		}
		if err != nil {
			return fmt.Errorf("delete the widgets of tenant %s: %w", tenant, err)
		}
		return nil
	})
	return outcome, err
}

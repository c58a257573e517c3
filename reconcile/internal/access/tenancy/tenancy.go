// Package tenancy is the extension that suspends and deletes tenants.
//
// Tenants are not created explicitly: one exists as soon as a role grant or an extension's data names it.
// Only suspended and deleted tenants have a database row.
//
// Suspending a tenant disables the role grants scoped to it. Deleting a tenant asks each extension to remove a batch
// of the tenant's data. This repeats, a second apart, until all extensions report Done in the same round. A sweep
// every 30 seconds resumes lost work.
package tenancy

import (
	"context"
	"embed"
	"errors"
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

// These constants belong to the reconciler that removes deleted tenants' data. The work queue key
// "tenant/<name>" cleans up one tenant. The key "sweep" searches for unfinished removals. The prefix prevents
// a collision with a tenant named "sweep".
const (
	reconcilerName  = "tenancy"
	sweepKey        = "sweep"
	tenantKeyPrefix = "tenant/"
)

var namePattern = regexp.MustCompile(`^[A-Za-z0-9._:-]{1,128}$`)

// Extension returns the extension to register with the controller.
func Extension() extension.Extension {
	return ExtensionWith(func(context.Context, pgx.Tx, *api.Tenant) error { return nil })
}

// ExtensionWith is like [Extension], but lets describe complete each deleted tenant that is listed.
func ExtensionWith(describe func(context.Context, pgx.Tx, *api.Tenant) error) extension.Extension {
	type mc = extension.MethodContext
	return extension.Extension{
		Name:       "tenancy",
		Migrations: extension.Migrations(migrations, "tenancy"),
		API: func(*extension.Context) []extension.Method {
			return []extension.Method{
				extension.Handle(api.TenantList, extension.Options{}, func(ctx context.Context, c *mc, _ api.None) (api.TenantListOut, error) {
					tenants, err := readTenants(ctx, c.Tx, "")
					if err != nil {
						return api.TenantListOut{}, err
					}
					for i := 0; err == nil && i < len(tenants); i++ {
						if tenants[i].State == api.TenantDeleted {
							err = describe(ctx, c.Tx, &tenants[i])
						}
					}
					return api.TenantListOut{Tenants: tenants}, err
				}),
				extension.Handle(api.TenantSuspend, extension.Options{
					Resources: extension.On("tenant", func(in api.TenantSuspendIn) string { return in.Name }),
					Validate:  extension.Valid(func(in api.TenantSuspendIn) error { return CheckName(in.Name) }),
				}, suspendOrResumeTenant),
			}
		},
		Reconcilers: []extension.Reconciler{{
			Name: reconcilerName, ShardBy: extension.ShardNone, Run: tearDownTenant, Periodic: []extension.Periodic{{Key: sweepKey, Every: 30 * time.Second}},
		}},
		Projected: func(ctx context.Context, _ *extension.Context, tx pgx.Tx) ([]extension.Projected, error) {
			tenants, err := readTenants(ctx, tx, "")
			if err != nil {
				return nil, err
			}
			rows := make([]extension.Projected, len(tenants))
			for i, t := range tenants {
				rows[i] = rowDisablingTenantGrants(t.Name)
			}
			return rows, nil
		},
		Catalog: extension.Catalog{Actions: []string{api.TenantList.Action, api.TenantRemove.Action}},
	}
}

// rowDisablingTenantGrants returns a row for the authorisation table. While that row exists, roles granted
// for the tenant give no permissions.
func rowDisablingTenantGrants(tenant string) extension.Projected {
	return extension.Projected{Type: "tenant", ID: tenant, Tenant: tenant, Pending: true}
}

// CheckName validates the name of a tenant.
func CheckName(name string) error {
	if !namePattern.MatchString(name) {
		return fmt.Errorf("tenant name %q must match %s", name, namePattern)
	}
	return nil
}

// readTenants returns the named tenant's row, or all rows if name is empty.
func readTenants(ctx context.Context, tx pgx.Tx, name string) ([]api.Tenant, error) {
	rows, err := tx.Query(ctx, `
SELECT tenant, state, reason, by, since, teardown_done_at FROM mesh.mesh_tenant_states WHERE $1 IN ('', tenant) ORDER BY tenant`, name)
	if err != nil {
		return nil, fmt.Errorf("list suspended and deleted tenants: %w", err)
	}
	tenants, err := pgx.CollectRows(rows, func(row pgx.CollectableRow) (t api.Tenant, err error) {
		var tornDown *time.Time
		err = row.Scan(&t.Name, &t.State, &t.Reason, &t.By, &t.Since, &tornDown)
		if tornDown != nil {
			t.TornDown = *tornDown
		}
		return t, err
	})
	if err != nil {
		return nil, fmt.Errorf("list suspended and deleted tenants: %w", err)
	}
	return tenants, nil
}

func tenantDeletedError(name string) error {
	return &api.Error{Code: api.CodeConflict, Message: "the tenant " + name + " was deleted", Remedy: "tenant names cannot be reused: choose another"}
}

func suspendOrResumeTenant(ctx context.Context, c *extension.MethodContext, in api.TenantSuspendIn) (api.Tenant, error) {
	existing, err := readTenants(ctx, c.Tx, in.Name)
	switch {
	case err != nil:
		return api.Tenant{}, err
	case len(existing) > 0 && existing[0].State == api.TenantDeleted:
		return existing[0], tenantDeletedError(in.Name)
	case !in.Suspended && len(existing) == 0:
		return api.Tenant{Name: in.Name, State: api.TenantActive}, nil
	case !in.Suspended:
		if _, err := c.Tx.Exec(ctx, `DELETE FROM mesh.mesh_tenant_states WHERE tenant = $1`, in.Name); err != nil {
			return api.Tenant{}, fmt.Errorf("resume suspended tenant %s: %w", in.Name, err)
		}
		if err := c.Authz.Remove(ctx, c.Tx, rowDisablingTenantGrants(in.Name).Resource); err != nil {
			return api.Tenant{}, err
		}
		return api.Tenant{Name: in.Name, State: api.TenantActive, By: c.Caller.Name}, publishTenantEvent(ctx, c, "tenant.resumed", in.Name, "")
	}
	return setTenantState(ctx, c, in.Name, api.TenantSuspended, in.Reason)
}

// setTenantState marks a tenant as suspended or deleted, and publishes an event. It also disables the roles
// that were granted for that tenant.
func setTenantState(ctx context.Context, c *extension.MethodContext, name, state, reason string) (api.Tenant, error) {
	_, err := c.Tx.Exec(ctx, `
INSERT INTO mesh.mesh_tenant_states (tenant, state, reason, by) VALUES ($1, $2, $3, $4)
ON CONFLICT (tenant) DO UPDATE SET state = excluded.state, reason = excluded.reason, by = excluded.by, since = excluded.since`,
		name, state, reason, c.Caller.Name)
	if err != nil {
		return api.Tenant{}, fmt.Errorf("set tenant %s to state %s: %w", name, state, err)
	}
	if err := c.Authz.Upsert(ctx, c.Tx, rowDisablingTenantGrants(name)); err != nil {
		return api.Tenant{}, err
	}
	if err := publishTenantEvent(ctx, c, "tenant."+state, name, reason); err != nil {
		return api.Tenant{}, err
	}
	updated, err := readTenants(ctx, c.Tx, name)
	if err != nil {
		return api.Tenant{}, err
	}
	return updated[0], nil
}

func publishTenantEvent(ctx context.Context, c *extension.MethodContext, event, tenant, reason string) error {
	return c.Events.Publish(ctx, c.Tx, extension.Event{
		Type: event, Tenant: tenant, Subject: rowDisablingTenantGrants(tenant).Resource, Data: map[string]string{"by": c.Caller.Name, "reason": reason},
	})
}

// Delete deletes a tenant in c.Tx. For one that is already deleted, it runs the extensions' hooks again.
func Delete(ctx context.Context, c *extension.MethodContext, name string) error {
	existing, err := readTenants(ctx, c.Tx, name)
	if err != nil {
		return err
	}
	if len(existing) == 0 || existing[0].State != api.TenantDeleted {
		if _, err := setTenantState(ctx, c, name, api.TenantDeleted, ""); err != nil {
			return err
		}
	}
	if _, err := c.Tx.Exec(ctx, `UPDATE mesh.mesh_tenant_states SET teardown_done_at = NULL WHERE tenant = $1`, name); err != nil {
		return fmt.Errorf("resume the deletion of tenant %s: %w", name, err)
	}
	return c.Work.Enqueue(ctx, c.Tx, reconcilerName, tenantKeyPrefix+name, time.Time{})
}

// tearDownTenant calls every extension's TenantDeleted hook for the tenant named in key. It repeats every
// second until none of the tenant's data remains.
//
// If key is sweepKey, it instead enqueues all unfinished teardowns, in case their work queue entries were
// lost.
func tearDownTenant(ctx context.Context, run *extension.Run, key string) (string, error) {
	if key == sweepKey {
		return extension.Done, run.Tx(ctx, func(tx pgx.Tx) error {
			rows, err := tx.Query(ctx, `SELECT $1 || tenant FROM mesh.mesh_tenant_states WHERE state = 'deleted' AND teardown_done_at IS NULL`, tenantKeyPrefix)
			if err != nil {
				return fmt.Errorf("list deleted tenants: %w", err)
			}
			unfinished, err := pgx.CollectRows(rows, pgx.RowTo[string])
			if err != nil {
				return fmt.Errorf("list deleted tenants: %w", err)
			}
			return run.Work.EnqueueMany(ctx, tx, reconcilerName, unfinished)
		})
	}
	tenant := strings.TrimPrefix(key, tenantKeyPrefix)
	var unfinished bool
	err := run.Store.QueryRow(ctx, `
SELECT state = 'deleted' AND teardown_done_at IS NULL FROM mesh.mesh_tenant_states WHERE tenant = $1`, tenant).Scan(&unfinished)
	nothingToRemove := err == nil && !unfinished
	if errors.Is(err, pgx.ErrNoRows) || nothingToRemove {
		return extension.Done, nil
	}
	if err != nil {
		return "", fmt.Errorf("check whether the data of deleted tenant %s has been removed: %w", tenant, err)
	}
	outcome, err := run.TenantDeleted(ctx, tenant)
	if err != nil || outcome != extension.Done {
		return extension.SyncAgain, err
	}
	return extension.Done, run.Tx(ctx, func(tx pgx.Tx) error {
		done, err := tx.Exec(ctx,
			`UPDATE mesh.mesh_tenant_states SET teardown_done_at = mesh.mesh_now() WHERE tenant = $1 AND teardown_done_at IS NULL`, tenant)
		if err != nil || done.RowsAffected() == 0 {
			return err
		}
		return run.Events.Publish(ctx, tx, extension.Event{Type: "tenant.torn-down", Tenant: tenant, Subject: rowDisablingTenantGrants(tenant).Resource})
	})
}

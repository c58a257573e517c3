package routing

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/moduleversion"
	"github.com/mesh-control/mesh/reconcile/internal/model/protection"
	"github.com/mesh-control/mesh/reconcile/internal/model/routeconditions"
	"github.com/mesh-control/mesh/reconcile/internal/model/secrets"
)

// storedPassword is like passwordSecret, with the prefix that this extension's own context adds.
func storedPassword(id string) extension.Secret {
	return unscoped(passwordSecret(id))
}

// ExportProtections adds the passwords and conditions of a module's routes to its record in a backup.
// The entries that the module has inherited become its own.
func ExportProtections(ctx context.Context, store *secrets.Secrets, q extension.Queryer, set protection.Set, record *moduleversion.Record) error {
	ids := set.ForBackup(record.Module)
	err := q.QueryRow(ctx, `
SELECT jsonb_agg(jsonb_build_object('id', id, 'target', $1::text, 'host', host, 'path', path, 'user', username, 'salt', salt))
FROM mesh.operator_passwords WHERE NOT previews AND id = ANY($2)`, record.Module, ids).Scan(&record.Passwords)
	if err != nil {
		return fmt.Errorf("list the passwords of %s: %w", record.Module, err)
	}
	for i, p := range record.Passwords {
		if record.Passwords[i].Hash, err = store.ResolveIn(ctx, q, storedPassword(p.ID)); err != nil {
			return err
		}
	}
	conditions, err := routeconditions.List(ctx, q)
	if err != nil {
		return err
	}
	record.Conditions = slices.DeleteFunc(conditions, func(c api.RouteCondition) bool { return !slices.Contains(ids, c.ID) })
	for i := range record.Conditions {
		record.Conditions[i].Target = record.Module
	}
	return nil
}

// ImportProtections protects the routes of a recreated module as they were. It replaces no password or condition.
func ImportProtections(ctx context.Context, c *extension.Context, store *secrets.Secrets, tx pgx.Tx, record *moduleversion.Record) error {
	current, err := inventory.RoutePasswords(ctx, tx)
	if err != nil {
		return err
	}
	for _, p := range record.Passwords {
		isGuard := strings.HasPrefix(p.User, ":") // release 0.6 added these for controllers that knew no conditions
		if isGuard || slices.ContainsFunc(current, func(other api.RoutePassword) bool { return other.RouteSelector == p.RouteSelector }) {
			continue
		}
		stored, err := inventory.ProtectRoutes(ctx, c, tx, p.RouteSelector, p.User, p.Salt)
		if err != nil {
			return err
		}
		if err := store.Put(ctx, tx, storedPassword(stored.ID), p.Hash); err != nil {
			return err
		}
	}
	if err := importConditions(ctx, tx, record.Conditions); err != nil {
		return err
	}
	return enqueueSync(ctx, c, tx)
}

// importConditions does not check the sign-in modules. The route of a missing one stays closed.
func importConditions(ctx context.Context, tx pgx.Tx, conditions []api.RouteCondition) error {
	for _, c := range conditions {
		current, err := routeconditions.List(ctx, tx)
		if err != nil {
			return err
		}
		isReplaced := slices.ContainsFunc(current, func(other api.RouteCondition) bool {
			return !other.Removed && other.RouteSelector == c.RouteSelector && (other.Auth == nil) == (c.Auth == nil)
		})
		if isReplaced {
			continue
		}
		if _, err := routeconditions.Put(ctx, tx, c.RouteSelector, c.RouteConditions); err != nil {
			return err
		}
	}
	return nil
}

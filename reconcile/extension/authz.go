package extension

import (
	"context"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
)

// authzWriter implements [Authz] for one extension. It stores the tenants and labels that permission checks
// use, and cannot change rows that another extension wrote.
type authzWriter struct{ extension string }

// Upsert stores the tenant and labels that permission checks use for each object, such as a node or pool. It
// skips rows that have not changed, to avoid locking them.
func (p authzWriter) Upsert(ctx context.Context, tx pgx.Tx, resources ...Projected) error {
	if err := lockAuthzTable(ctx, tx); err != nil {
		return err
	}
	n := len(resources)
	types, ids, tenants, labels, pending := make([]string, n), make([]string, n), make([]string, n), make([]map[string]string, n), make([]bool, n)
	for i, r := range resources {
		types[i], ids[i], tenants[i], labels[i], pending[i] = r.Type, r.ID, r.Tenant, r.Labels, r.Pending
		if r.Labels == nil {
			labels[i] = map[string]string{}
		}
	}
	others, err := store.Rows(ctx, tx, pgx.RowToStructByPos[Resource], "check whether another extension has registered the same resources for authorization", `
SELECT p.type, p.id FROM unnest($1::text[], $2::text[]) AS n (type, id) JOIN mesh.authz_projection p USING (type, id) WHERE p.extension <> $3 LIMIT 1`,
		types, ids, p.extension)
	if err != nil {
		return err
	}
	if len(others) > 0 {
		return p.notOwnerError(others[0])
	}
	return store.Exec(ctx, tx, "store resource tenants and labels for permission checks", `
INSERT INTO mesh.authz_projection (type, id, extension, tenant, labels, pending)
SELECT DISTINCT ON (n.type, n.id) n.type, n.id, $6, n.tenant, n.labels, n.pending
FROM unnest($1::text[], $2::text[], $3::text[], $4::jsonb[], $5::boolean[]) AS n (type, id, tenant, labels, pending)
LEFT JOIN mesh.authz_projection p USING (type, id)
WHERE p.id IS NULL OR (p.tenant, p.labels, p.pending) <> (n.tenant, n.labels, n.pending) ORDER BY n.type, n.id
ON CONFLICT (type, id) DO UPDATE SET tenant = excluded.tenant, labels = excluded.labels, pending = excluded.pending`,
		types, ids, tenants, labels, pending, p.extension)
}

func (p authzWriter) Remove(ctx context.Context, tx pgx.Tx, resources ...Resource) error {
	return p.execOnOwnedRows(ctx, tx, `DELETE FROM mesh.authz_projection WHERE type = $1 AND id = $2 AND extension = $3`, resources)
}

func (p authzWriter) SetPending(ctx context.Context, tx pgx.Tx, resources ...Resource) error {
	return p.execOnOwnedRows(ctx, tx, `UPDATE mesh.authz_projection SET pending = true WHERE type = $1 AND id = $2 AND extension = $3`, resources)
}

// execOnOwnedRows runs sql on each authorization resource's row in mesh.authz_projection. It fails if a row
// belongs to another extension.
func (p authzWriter) execOnOwnedRows(ctx context.Context, tx pgx.Tx, sql string, resources []Resource) error {
	if err := lockAuthzTable(ctx, tx); err != nil {
		return err
	}
	for _, r := range resources {
		changed, err := tx.Exec(ctx, sql, r.Type, r.ID, p.extension)
		if err != nil {
			return fmt.Errorf("update authorisation data for resource %s: %w", r, err)
		}
		if changed.RowsAffected() > 0 {
			continue
		}
		var others bool
		if err := tx.QueryRow(ctx, `SELECT EXISTS (SELECT FROM mesh.authz_projection WHERE type = $1 AND id = $2)`, r.Type, r.ID).Scan(&others); err != nil {
			return fmt.Errorf("check which extension owns authorization resource %s: %w", r, err)
		}
		if others {
			return p.notOwnerError(r)
		}
	}
	return nil
}

// lockAuthzTable serialises writes to mesh.authz_projection, which stores the tenants and labels used in
// permission checks. Without the lock, a rebuild of the whole table could overwrite a concurrent update with
// stale data.
func lockAuthzTable(ctx context.Context, tx pgx.Tx) error {
	return store.Exec(ctx, tx, "lock table mesh.authz_projection", `SELECT pg_advisory_xact_lock(hashtext('mesh.authz_projection'))`)
}

func (p authzWriter) notOwnerError(r Resource) error {
	return &api.Error{
		Code: api.CodeForbidden, Message: fmt.Sprintf("extension %s cannot change the authorisation data for resource %s: another extension owns it", p.extension, r),
	}
}

// refreshAuthzTable reloads the tenants and labels that permission checks use. It asks each named extension
// for its rows; no names means all extensions. This repairs wrong and missing rows. If one extension fails,
// its old rows are kept and the others are still refreshed.
func (h *Host) refreshAuthzTable(ctx context.Context, tx pgx.Tx, extensions ...string) error {
	if err := lockAuthzTable(ctx, tx); err != nil {
		return err
	}
	for _, e := range h.extensions {
		if e.Projected == nil || (len(extensions) > 0 && !slices.Contains(extensions, e.Name)) {
			continue
		}
		problem, err := withSavepoint(ctx, tx, func(savepoint pgx.Tx) error { return h.refreshExtensionAuthzRows(ctx, savepoint, e) })
		if err != nil {
			return fmt.Errorf("refresh the tenants and labels stored for permission checks: %w", err)
		}
		if problem != nil {
			h.config.Log.Error("failed to refresh resource tenants and labels for permission checks", "extension", e.Name, "error", problem)
		}
	}
	return nil
}

func (h *Host) refreshExtensionAuthzRows(ctx context.Context, tx pgx.Tx, e Extension) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("panic: %v", p)
		}
	}()
	all, err := e.Projected(ctx, h.contexts[e.Name], tx)
	if err != nil {
		return err
	}
	if err := (authzWriter{e.Name}).Upsert(ctx, tx, all...); err != nil {
		return err
	}
	types, ids := make([]string, len(all)), make([]string, len(all))
	for i, r := range all {
		types[i], ids[i] = r.Type, r.ID
	}
	_, err = tx.Exec(ctx, `
DELETE FROM mesh.authz_projection WHERE extension = $1 AND (type, id) NOT IN (SELECT * FROM unnest($2::text[], $3::text[]))`, e.Name, types, ids)
	return err
}

package releases

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/moduleversion"
)

// ForgetModule deletes the finished releases of a module that has been removed, so that no later module of that name rolls
// back to one. The mesh's newest release only loses its module, because the next ID follows it.
func ForgetModule(ctx context.Context, tx pgx.Tx, module string) error {
	return store.Exec(ctx, tx, "delete the releases of "+module, `
WITH finished AS (SELECT id, id = (SELECT max(id) FROM mesh.releases) AS newest FROM mesh.releases WHERE module = $1 AND finished_at IS NOT NULL),
deleted AS (DELETE FROM mesh.releases WHERE id IN (SELECT id FROM finished WHERE NOT newest))
UPDATE mesh.releases SET module = '', locks = '{}', versions = '{}',
  status = status - '{module,version,manifest,previous,urls,message,warnings}'::text[] || '{"steps": []}'
WHERE id IN (SELECT id FROM finished WHERE newest)`, module)
}

// maxExportBytes limits the history of a module with many replicas.
const maxExportBytes = 8 << 20

// Export returns a module's newest finished releases, oldest first.
func Export(ctx context.Context, q extension.Queryer, module string) (all []moduleversion.Release, _ error) {
	return store.Value[[]moduleversion.Release](ctx, q, "export the releases of "+module, `
SELECT jsonb_agg(release ORDER BY id) FROM (
  SELECT id, release, sum(octet_length(release::text)) OVER (ORDER BY id DESC) AS bytes FROM (
    SELECT id, versions || jsonb_build_object('status', status) AS release FROM mesh.releases
    WHERE module = $1 AND finished_at IS NOT NULL ORDER BY id DESC LIMIT $2) newest) measured
WHERE bytes <= $3`, module, keptReleases, maxExportBytes)
}

// Exist reports whether a module has any release.
func Exist(ctx context.Context, q extension.Queryer, module string) (exist bool, _ error) {
	return store.Value[bool](ctx, q, "look up the releases of "+module, `SELECT EXISTS (SELECT FROM mesh.releases WHERE module = $1)`, module)
}

// Import undoes [ForgetModule] with the result of [Export]. IDs are never reused, so an existing row is the one that has lost its module.
func Import(ctx context.Context, tx pgx.Tx, module string, all []moduleversion.Release) error {
	batch := &pgx.Batch{}
	for _, r := range all {
		for i := range r.Status.Steps {
			r.Status.Steps[i].Run = "" // the removal has deleted the job's log
		}
		batch.Queue(`
INSERT INTO mesh.releases (id, module, locks, status, versions, push, finished_at) VALUES ($1, $2, ARRAY[$2], $3, $4, nullif($5::bigint, 0), $6)
ON CONFLICT (id) DO UPDATE SET module = $2, locks = ARRAY[$2], status = $3, versions = $4`,
			r.Status.ID, module, r.Status, versionChange{Before: r.Before, After: r.After}, r.Status.Push, r.Status.Finished)
	}
	if err := tx.SendBatch(ctx, batch).Close(); err != nil {
		return fmt.Errorf("import the releases of %s: %w", module, err)
	}
	return nil
}

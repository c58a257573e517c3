package inventory

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/compose"
)

func readHandovers(ctx context.Context, q Queryer) (byModule map[string][]compose.Handover, err error) {
	return store.Value[map[string][]compose.Handover](ctx, q, "list the modules that were renamed or changed their repository", `
SELECT jsonb_object_agg(module, list) FROM (
  SELECT module, jsonb_agg(to_jsonb(h) ORDER BY previous) AS list FROM mesh.handovers h GROUP BY module) grouped`)
}

// RecordHandover holds a module back until [DeleteHandovers]. The caller must hold [LockAssignments].
func RecordHandover(ctx context.Context, tx pgx.Tx, h compose.Handover) error {
	return store.Exec(ctx, tx, "hold module "+h.Module+" back for the data of "+h.Previous, `
INSERT INTO mesh.handovers (module, previous, repository, data) VALUES ($1, $2, $3, coalesce($4::text[], '{}'))
ON CONFLICT (module, previous) DO UPDATE SET repository = excluded.repository, data = excluded.data`, h.Module, h.Previous, h.Repository, h.Data)
}

// DeleteHandovers deletes a module's handovers, and reports whether it had any.
func DeleteHandovers(ctx context.Context, tx pgx.Tx, module string) (bool, error) {
	deleted, err := tx.Exec(ctx, `DELETE FROM mesh.handovers WHERE module = $1`, module)
	if err != nil {
		return false, fmt.Errorf("delete the handovers of module %s: %w", module, err)
	}
	return deleted.RowsAffected() > 0, nil
}

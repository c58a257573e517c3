package inventory

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/schema"
)

// restoredReportKey marks, in its inventory, a report that was loaded from a backup. The node's next report replaces it.
const restoredReportKey = "restored"

// PredatesRestore reports whether a node's last report comes from the backup that the mesh was restored from. The node's
// state is then unknown.
func PredatesRestore(report schema.Report) bool { return report.Inventory[restoredReportKey] != nil }

// SilentSinceRestore returns the sorted names of the nodes whose last report [PredatesRestore].
func SilentSinceRestore(ctx context.Context, q Queryer) (nodes []string, err error) {
	return store.Value[[]string](ctx, q, "list the nodes that have not reported since the restore",
		`SELECT ARRAY(SELECT node FROM mesh.reports WHERE body->'inventory' ? $1 ORDER BY node)`, restoredReportKey)
}

// resetAfterRestore removes state that a restore makes invalid.
//
// The control-plane node's reports are deleted, because they describe the previous machine. Its broker
// password hash is cleared, because the installer sets the password again. Manifests whose artifacts were not
// in the backup are marked as lost.
func resetAfterRestore(ctx context.Context, _ *extension.Context, tx pgx.Tx, restore extension.Restore) error {
	for _, sql := range []string{
		`DELETE FROM mesh.reports WHERE node = $1`,
		`UPDATE mesh.reports SET body = jsonb_set(body, '{inventory}', coalesce(body->'inventory', '{}') || '{"` + restoredReportKey + `": true}') WHERE node <> $1`,
		`DELETE FROM mesh.speakers WHERE node = $1`,
		`UPDATE mesh.accounts SET password_hash = NULL WHERE node = $1 AND name = 'node.' || $1`,
	} {
		if _, err := tx.Exec(ctx, sql, restore.Node); err != nil {
			return fmt.Errorf("clear the reports and broker password of node %s after the restore: %w", restore.Node, err)
		}
	}
	if _, err := tx.Exec(ctx, `UPDATE mesh.manifests SET lost = (digest = ANY($1)) IS NOT TRUE`, restore.Manifests); err != nil {
		return fmt.Errorf("record which manifests are missing from the backup: %w", err)
	}
	// A token may have been used since the backup, and a cloud provider keeps its copy.
	if _, err := tx.Exec(ctx, `DELETE FROM mesh.invitations WHERE broker IS NULL`); err != nil {
		return fmt.Errorf("withdraw the unused invitations after the restore: %w", err)
	}
	return clearEndpoints(ctx, tx)
}

package appbackup

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// resetLocalTarget records whether a new target is on a node's own disk. node is empty if it is not.
func resetLocalTarget(ctx context.Context, tx pgx.Tx, node string, allowed bool) error {
	return store.Exec(ctx, tx, "record the disk of the backup target",
		`UPDATE mesh.backup_settings SET local_to = $1, allow_local = $2`, node, allowed)
}

// updateLocalTarget records what a node has found during a backup. The operator may have mounted another disk there.
func updateLocalTarget(ctx context.Context, tx pgx.Tx, node string, isLocal bool) error {
	statement := `UPDATE mesh.backup_settings SET local_to = '' WHERE local_to = $1`
	if isLocal {
		statement = `UPDATE mesh.backup_settings SET local_to = $1 WHERE local_to = ''`
	}
	return store.Exec(ctx, tx, "record the disk of the backup target", statement, node)
}

func checkLocalTarget(current settings) []api.Finding {
	if current.LocalTo == "" {
		return nil
	}
	return []api.Finding{{
		Check: "backup.local", Severity: extension.SeverityWarning,
		Message: fmt.Sprintf("the backups in %s are on the disk of %s, and would be lost with its data", current.Location, current.LocalTo),
		Fix:     "run mesh backup target with an S3 URL or a directory from another machine; or repeat it with --allow-local",
	}}
}

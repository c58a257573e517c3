package ports

import (
	"context"

	"github.com/mesh-control/mesh/reconcile/extension"
)

// Backup is the port of the backup extension.
type Backup interface {
	// RecoveryKeyCreator returns the operator who created the recovery key, or "".
	RecoveryKeyCreator(ctx context.Context, q extension.Queryer) (string, error)
}

// BackupOf returns the port of the backup extension.
func BackupOf(c *extension.Context) Backup { return find[Backup](c, "backup") }

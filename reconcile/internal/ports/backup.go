package ports

import (
	"context"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// Backup is the port of the backup extension.
type Backup interface {
	// RecoveryKeyCreator returns the operator who created the recovery key, or "".
	RecoveryKeyCreator(ctx context.Context, q extension.Queryer) (string, error)
}

// BackupOf returns the port of the backup extension.
func BackupOf(c *extension.Context) Backup { return find[Backup](c, "backup") }

// DataBackups is the port of the data-backups extension.
type DataBackups interface {
	// Policy returns the backup policy. Without a target, that has only the exclusions.
	Policy(ctx context.Context, q extension.Queryer) (policy api.BackupPolicy, hasTarget bool, _ error)
}

// DataBackupsOf returns the port of the data-backups extension.
func DataBackupsOf(c *extension.Context) DataBackups { return find[DataBackups](c, "data-backups") }

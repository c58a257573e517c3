package backupindex

import (
	"github.com/mesh-control/mesh/internal/protocol/backupstore"
	"github.com/mesh-control/mesh/reconcile/command"
)

// Retention returns the rule that a [command.BackupExpire] applies.
func Retention(in command.BackupIn) backupstore.Retention {
	return backupstore.Retention{
		Last: in.Keep.Last, Hours: in.KeepHours, Daily: in.Keep.Daily, Weekly: in.Keep.Weekly, Monthly: in.Keep.Monthly, IDs: in.KeepIDs,
	}
}

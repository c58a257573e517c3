package appdata

import (
	"github.com/mesh-control/mesh/internal/protocol/backupstore"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/internal/protocol/backupindex"
)

// storedBackup returns the index that a [command.BackupRecord] writes.
func storedBackup(in command.BackupIn) backupstore.Backup {
	backup := backupstore.Backup{ID: in.Run, Time: in.Time}
	var parts []api.BackupPart
	for _, part := range in.Parts {
		parts = append(parts, part.BackupPart)
	}
	for _, part := range backupindex.Flatten(parts) {
		backup.Parts = append(backup.Parts, backupstore.Part{
			Kind: part.Kind, Name: part.Name, Node: part.Node, Provider: part.Provider,
			Snapshot: part.Snapshot, Bytes: part.Bytes, Extensions: part.Extensions, Roles: part.Roles, Live: string(part.Live), ICU: part.ICU,
			DatabasesOnly: part.DatabasesOnly,
		})
	}
	return backup
}

// apiBackups converts the indexes at a target for a command's result.
func apiBackups(location string, stored []backupstore.Backup) (backups []api.DataBackup) {
	for _, index := range stored {
		backup := api.DataBackup{ID: index.ID, Time: index.Time, Location: location, Stale: index.Stale}
		for _, part := range index.Parts {
			backup.Parts = append(backup.Parts, api.BackupPart{
				Kind: part.Kind, Name: part.Name, Node: part.Node, Provider: part.Provider,
				Snapshot: part.Snapshot, Bytes: part.Bytes, Extensions: part.Extensions, Roles: part.Roles, Live: api.LiveCause(part.Live), ICU: part.ICU,
				DatabasesOnly: part.DatabasesOnly,
			})
		}
		backup.Parts = backupindex.Nest(backup.Parts)
		backups = append(backups, backup)
	}
	return backups
}

package api

import "time"

// The methods that write a restore point before they delete data, and the one that deletes restore points.
var (
	// VolumeRemoveWithBackup starts a run that saves an unused volume to a restore point, and then deletes it.
	VolumeRemoveWithBackup = Call[VolumeRemoveIn, BackupRun]{"volumes", "removeWithBackup", "mesh:volumes:remove", Mutation}
	// DatabaseDropWithBackup starts a run that saves a module's databases to a restore point, and then deletes them.
	DatabaseDropWithBackup = Call[DatabaseDropIn, DatabaseDropRun]{"databases", "dropWithBackup", "mesh:databases:drop", Mutation}
	// BackupErase deletes restore points permanently. It does not touch the backups at the target.
	BackupErase = Call[BackupEraseIn, BackupEraseOut]{"backups", "erase", "mesh:modules:remove", Mutation}
)

// DefaultBackupTimeout is how long a push of whole nodes waits for a restore point that precedes no release job.
const DefaultBackupTimeout = 30 * time.Second

// DatabaseDropRun is a run, and its result if it succeeds.
type DatabaseDropRun struct {
	DatabaseDropOut
	Run *BackupRun `json:"run,omitempty"` // absent if the module has no such database
}

// BackupEraseIn selects restore points.
type BackupEraseIn struct {
	Module string `json:"module"`
	Point  string `json:"point,omitempty"`  // ID of one point, which selects all that were written with it; the default is all
	DryRun bool   `json:"dryRun,omitempty"` // only list them
}

// BackupEraseOut lists the restore points that can no longer be restored.
type BackupEraseOut struct {
	Points []RestorePoint `json:"points"` // newest first
	// Unreachable names the nodes that delete their part when they return.
	Unreachable []string `json:"unreachable,omitempty"`
}

// UndoCommands returns the commands that undo the release's changes to data.
func (r Release) UndoCommands() (commands []string) {
	for _, s := range r.Steps {
		if s.Undo != "" {
			commands = append(commands, s.Undo)
		}
	}
	return commands
}

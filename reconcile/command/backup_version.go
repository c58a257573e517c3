package command

import "github.com/mesh-control/mesh/schema"

// The steps that concern only a backup's version.
var (
	BackupEscrow   = backupKind("backup.escrow")   // encrypt the module's secrets to the recovery key
	RestoreVersion = backupKind("restore.version") // send images and source from the target to the controller
)

// BackupVersion makes a command copy a module's version between the controller and the target.
type BackupVersion struct {
	// Objects names the images and source that [BackupSave] and [BackupRecord] store with the run's version record, or that
	// [RestoreVersion] sends.
	Objects []string `json:"objects,omitempty"`
	// Known lists the backups whose version record the controller has. [BackupScan] sends it the others.
	Known []string `json:"known,omitempty"`

	Recipient string                   `json:"recipient,omitempty"` // for [BackupEscrow], the public recovery key
	Secrets   map[string]schema.Sealed `json:"secrets,omitempty"`   // for [BackupEscrow], by name
}

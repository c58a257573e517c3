package command

import "github.com/mesh-control/mesh/schema"

// CapabilityBackupVersions is reported by a host that supports [BackupIn.Version]. Other hosts refuse a command that sets it.
const CapabilityBackupVersions = "backup-versions"

// The steps that concern only a backup's version. They require [CapabilityBackupVersions].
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

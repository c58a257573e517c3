package api

import "time"

// BackupFind chooses the backup or restore point that has a module's data as it was at a time. Its ID selects it in
// [BackupRestore], [TunnelDatabase], [TunnelExport] and [TunnelCopy].
var BackupFind = Call[BackupFindIn, FoundBackup]{"backups", "find", "mesh:backups:restore", Query}

// BackupFindIn has either a time or an ID, and describes the data that the caller needs. By default, that is all of the module's.
type BackupFindIn struct {
	Module string    `json:"module"`
	At     time.Time `json:"at,omitzero"`      // selects the last one that was complete by then
	Backup string    `json:"backup,omitempty"` // ID of a backup or restore point

	Only     string          `json:"only,omitempty"`     // "files" or "database"
	Database *NeededDatabase `json:"database,omitempty"` // one database
	File     *NeededPath     `json:"file,omitempty"`     // one file or directory
}

// NeededDatabase selects one of a module's databases.
type NeededDatabase struct {
	Provision string `json:"provision,omitempty"` // as in [DatabaseRef]
	Extra     string `json:"extra,omitempty"`     // as in [DatabaseRef]
}

// NeededPath selects a path in a module's volumes and data directories.
type NeededPath struct {
	Path     string `json:"path"`               // absolute, in the container
	Resource string `json:"resource,omitempty"` // the container, if the module has several
	Node     string `json:"node,omitempty"`     // of the replica, if the module has several
}

// FoundBackup is the result of [BackupFind].
type FoundBackup struct {
	ID    string    `json:"id"`
	Time  time.Time `json:"time"`           // when it was taken
	Point bool      `json:"point,omitzero"` // it is a restore point
	// Unfinished is the ID of a later backup that was still being written at the requested time, and may have later changes.
	Unfinished string `json:"unfinished,omitempty"`
}

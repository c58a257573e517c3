package api

// The methods that move data into and out of a module's databases. Those of the group "tunnels" open a stream, like [TunnelExec].
var (
	// TunnelDatabase opens a stream whose program prints the module's login as JSON, and which forwards the login's port.
	// For a backup, the login is that of a temporary copy, which the program deletes at the end of its input.
	TunnelDatabase = Call[TunnelDatabaseIn, None]{"tunnels", "database", "mesh:databases:connect", Mutation}
	// TunnelExport opens a stream whose program prints a dump of a module's database.
	TunnelExport = Call[TunnelDatabaseIn, None]{"tunnels", "export", "mesh:databases:export", Mutation}
	// TunnelImport opens a stream whose program checks the dump in its input, stores it on the database's node, and prints the
	// upload for [BackupImport] as JSON.
	TunnelImport = Call[TunnelImportIn, None]{"tunnels", "import", "mesh:databases:import", Mutation}
	// BackupImport starts a restore that replaces a module's database with an uploaded dump.
	BackupImport = Call[DatabaseImportIn, BackupRun]{"backups", "import", "mesh:databases:import", Mutation}
	// BackupSizes lists a module's databases, volumes and paths. It has their nodes measure them, at most once a minute, and does
	// not wait for the result.
	BackupSizes = Call[BackupModuleIn, DataSizes]{"backups", "sizes", "mesh:backups:read", Query}
)

// DatabaseRef names one of a module's own databases.
type DatabaseRef struct {
	Module string `json:"module"`
	// Provision is postgresql, mysql or redis. The default is the first of these that the module has.
	Provision string `json:"provision,omitempty"`
	// Extra is the short name of an extra database, such as queue. The default is the main database.
	Extra string `json:"extra,omitempty"`
}

// TunnelDatabaseIn selects a database, or a saved state of it.
type TunnelDatabaseIn struct {
	DatabaseRef
	// Backup is the ID of a backup or restore point to read instead. The caller also needs the permission to restore.
	Backup string `json:"backup,omitempty"`
}

// DatabaseLogin is the output of [TunnelDatabase].
type DatabaseLogin struct {
	Provision string `json:"provision"`
	Database  string `json:"database"`
	User      string `json:"user"`
	Password  string `json:"password"`
	Port      uint16 `json:"port"` // to forward
}

// TunnelImportIn names the database that a dump is for.
type TunnelImportIn struct {
	DatabaseRef
	// Follow is the ID of an earlier upload. The program then prints a line whenever more of it has been read, with the percentage.
	Follow string `json:"follow,omitempty"`
	// Discard is the ID of an earlier upload, which the program then deletes.
	Discard string `json:"discard,omitempty"`
}

// DumpUpload is a checked dump on a node. The node deletes it after its import, or after six hours.
type DumpUpload struct {
	ID    string   `json:"id"`              // chosen by the node
	Node  string   `json:"node"`            // the node that has it
	Notes []string `json:"notes,omitempty"` // what the import will skip or replace; the run adds them to its message
}

// DatabaseImportIn selects a database, and the dump that replaces it.
type DatabaseImportIn struct {
	DatabaseRef
	Upload   DumpUpload `json:"upload,omitzero"`   // from [TunnelImport]; a dry run needs none
	NoBackup bool       `json:"noBackup,omitzero"` // skip the restore point, so the import cannot be undone
	DryRun   bool       `json:"dryRun,omitzero"`   // only return the steps
}

// DataSizes lists the present data of a module.
type DataSizes struct {
	Parts []DataSize `json:"parts"` // databases first
}

// DataSize is a database, volume or path.
type DataSize struct {
	BackupPart
	Provision string `json:"provision,omitempty"` // of a database, such as postgresql
	Measured  bool   `json:"measured"`            // the node has reported the size, within the last three minutes
}

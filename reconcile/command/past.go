package command

// PastGrant lets a [TunnelDatabase] or [TunnelCopy] read a backup or restore point. Its [TunnelGrant] has neither a database
// nor a copy of its own, so a host that does not know this field cannot serve the present data instead.
type PastGrant struct {
	Module string       `json:"module"`
	Backup string       `json:"backup"`          // ID, for messages
	Point  string       `json:"point,omitempty"` // as in [BackupIn.Point]
	Access BackupAccess `json:"access,omitzero"` // unless it is a point

	// Database has the saved dump as its Part.
	Database *DatabaseGrant `json:"database,omitempty"`
	// Files starts with the part that has the requested path. Those that are mounted below that path follow.
	Files []PastFiles `json:"files,omitempty"`
}

// PastFiles is a file or directory in a saved volume or path.
type PastFiles struct {
	Part   BackupPart `json:"part"`
	Path   string     `json:"path"`   // in the container
	Within string     `json:"within"` // its name in Part
}

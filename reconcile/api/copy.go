package api

// TunnelCopy opens a stream that copies files to or from a module, for `mesh cp`.
var TunnelCopy = Call[TunnelCopyIn, None]{"tunnels", "copy", "mesh:resources:copy", Mutation}

// TunnelCopyIn opens a stream that copies a file or directory. The request must upgrade its connection to mesh-tunnel/1.
type TunnelCopyIn struct {
	Target
	Path      string `json:"path"`               // absolute, in the container; a trailing slash marks a directory
	Upload    bool   `json:"upload,omitzero"`    // the client sends the files
	Overwrite bool   `json:"overwrite,omitzero"` // an upload may replace files, after a restore point has been written
	NoBackup  bool   `json:"noBackup,omitzero"`  // skips that restore point
	// Backup is the ID of a backup or restore point to download from. The caller also needs the permission to restore.
	Backup string `json:"backup,omitempty"`
}

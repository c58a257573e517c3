package command

import "time"

// TunnelCopy is like [TunnelExec], but the host itself sends or receives the files of [TunnelGrant.Copy].
var TunnelCopy = Kind{Name: "tunnel.copy", Lane: LaneStream, Attested: true, Timeout: time.Minute, Payload: TunnelIn{}}

// FileCopy specifies the files of a [TunnelCopy].
type FileCopy struct {
	Path string `json:"path"` // in the container
	// Volume or Source has the path, under the name Within. Both are empty for a download from outside the module's data.
	Volume string `json:"volume,omitempty"`
	Source string `json:"source,omitempty"`
	Within string `json:"within,omitempty"`

	Upload       bool     `json:"upload,omitzero"`
	Directory    bool     `json:"directory,omitzero"` // the path is one, even if it does not exist
	Overwrite    bool     `json:"overwrite,omitzero"`
	Covered      []string `json:"covered,omitempty"` // the names in Volume or Source that another mount hides
	RestorePoint string   `json:"restorePoint,omitempty"`

	// Nested has, for a download, the module's other data that is mounted below Path.
	Nested []FileCopy `json:"nested,omitempty"`
}

package api

import "time"

// The methods for snapshots: source that an operator has uploaded, which the built-in git server serves as one commit.
var (
	// SnapshotPut stores a part of a snapshot. The last part replaces the module's snapshot, and watches its repository.
	SnapshotPut = Call[SnapshotPart, Snapshot]{"snapshots", "put", "mesh:snapshots:write", Mutation}
	// SnapshotList lists the snapshots.
	SnapshotList = Call[None, SnapshotListOut]{"snapshots", "list", "mesh:repositories:read", Query}
)

// SnapshotPart is a part of a gzipped tar archive with a module.json at its root.
type SnapshotPart struct {
	Module   string `json:"module"`
	Origin   string `json:"origin"`         // describes where the files come from, such as a directory on a laptop
	Digest   string `json:"digest"`         // of the whole archive, as sha256:HEX
	Position int    `json:"position"`       // counts from 0
	Last     bool   `json:"last,omitempty"` // it completes the archive
	Data     []byte `json:"data"`           // 4 MiB, or less in the last part
}

// Snapshot describes a module's uploaded source. It is empty in the response to a part other than the last.
type Snapshot struct {
	Module     string    `json:"module"`
	Repository string    `json:"repository"` // its URL on the built-in git server
	Origin     string    `json:"origin"`     // see [SnapshotPart.Origin]
	Digest     string    `json:"digest"`     // of the archive
	By         string    `json:"by"`         // the operator who uploaded it
	Stored     time.Time `json:"stored"`     // when it was uploaded
}

// SnapshotListOut lists snapshots by module.
type SnapshotListOut struct {
	Snapshots []Snapshot `json:"snapshots"` // one for each module that has one
}

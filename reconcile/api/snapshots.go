package api

import "time"

// The methods for snapshots: source that an operator has uploaded, which the built-in git server serves as one commit.
var (
	// SnapshotPut stores a part of a snapshot. The last part replaces the module's snapshot, and watches its repository.
	SnapshotPut = Call[SnapshotPart, Snapshot]{"snapshots", "put", "mesh:snapshots:write", Mutation}
	// SnapshotList lists the snapshots.
	SnapshotList = Call[None, SnapshotListOut]{"snapshots", "list", "mesh:repositories:read", Query}
	// SnapshotShow returns the snapshots of a module that an upload and a deploy would replace.
	SnapshotShow = Call[ModuleRef, ModuleSnapshots]{"snapshots", "show", "mesh:repositories:read", Query}
)

// SnapshotPart is a part of a gzipped tar archive with a module.json at its root.
type SnapshotPart struct {
	Module   string `json:"module"`
	Origin   string `json:"origin"`         // describes where the files come from, such as a directory on a laptop
	Digest   string `json:"digest"`         // of the whole archive, as sha256:HEX
	Position int    `json:"position"`       // counts from 0
	Last     bool   `json:"last,omitempty"` // it completes the archive
	Data     []byte `json:"data"`           // 4 MiB, or less in the last part; none if the archive is the newest snapshot's
	// Checkout describes the directory that the files come from. Only the last part needs it.
	Checkout *Checkout `json:"checkout,omitempty"`
	// After, if set, is the digest that the newest snapshot must still have. Otherwise the upload fails with a conflict.
	After string `json:"after,omitempty"`
}

// Checkout describes the directory of a snapshot, as its uploader reported it.
type Checkout struct {
	Head    string    `json:"head,omitempty"`    // the commit that was checked out; empty without git
	Subject string    `json:"subject,omitempty"` // of that commit
	Author  string    `json:"author,omitempty"`  // of that commit
	At      time.Time `json:"at,omitzero"`       // when it was committed
	Dirty   bool      `json:"dirty,omitempty"`   // the snapshot has uncommitted edits
	// Edits has the git hash of each edited file, or "" for a deleted one. It is empty if there are more than 1,000.
	Edits map[string]string `json:"edits,omitempty"`
	Base  string            `json:"base,omitempty"`  // the commit at which Head left the default branch
	Patch string            `json:"patch,omitempty"` // git's patch ID of the changes since Base, which a squash merge has too
}

// Snapshot describes a module's uploaded source. It is empty in the response to a part other than the last.
type Snapshot struct {
	Module     string    `json:"module"`
	Repository string    `json:"repository"` // its URL on the built-in git server
	Origin     string    `json:"origin"`     // see [SnapshotPart.Origin]
	Digest     string    `json:"digest"`     // of the archive
	By         string    `json:"by"`         // the operator who uploaded it
	Stored     time.Time `json:"stored"`     // when it was uploaded
	// Commit is the hash under which Repository serves the files. It is empty for an upload to an earlier release.
	Commit   string    `json:"commit,omitempty"`
	Checkout *Checkout `json:"checkout,omitempty"` // absent if the uploader reported none
}

// ModuleSnapshots has the snapshots of a module that an upload and a deploy would replace.
type ModuleSnapshots struct {
	Newest   Snapshot   `json:"newest,omitzero"`    // absent if the module does not come from a snapshot
	Deployed []Snapshot `json:"deployed,omitempty"` // those that the nodes were last sent
	Caller   string     `json:"caller"`             // the caller's name, to compare with [Snapshot.By]
}

// SnapshotListOut lists snapshots by module.
type SnapshotListOut struct {
	Snapshots []Snapshot `json:"snapshots"` // one for each module that has one
}

package api

// StateExportOut is the document, in its one order.
type StateExportOut struct {
	Document []byte `json:"document"`
}

// StateIn is a mesh.json and how its errors name it, or asks for that of the repository named for
// it (Behind). Unless Prune is set, what the mesh has and the document has not stays.
type StateIn struct {
	File     string `json:"file,omitempty"`
	Document []byte `json:"document,omitempty"`
	Behind   bool   `json:"behind,omitempty"`
	Prune    bool   `json:"prune,omitempty"`
	// RelocateStateful lets a stateful module start on another node without its data.
	RelocateStateful bool `json:"relocateStateful,omitempty"`
}

// StateWatched is the mesh.json of the repository that an operator named for it, as last read, and
// in how many things the mesh differs from it. Commit is where its text was first seen. Error is
// why it cannot be applied. Unused are other repositories with one, which counts for nothing.
type StateWatched struct {
	Repository  string   `json:"repository"`
	Commit      string   `json:"commit,omitempty"`
	Differences int      `json:"differences"`
	Error       string   `json:"error,omitempty"`
	Unused      []string `json:"unused,omitempty"`
}

// StateApplyIn applies exactly the plan that was shown. A hash that no longer holds is a conflict.
type StateApplyIn struct {
	StateIn
	Hash string `json:"hash"`
}

// StateOut is what applying a document changes, or has changed. While something is missing, it
// changes nothing.
type StateOut struct {
	Hash    string         `json:"hash"`
	Changes []StateChange  `json:"changes"`
	Missing []StateMissing `json:"missing,omitempty"`
	Notes   []string       `json:"notes,omitempty"` // what follows, as modules that are brought along
}

// The actions of a [StateChange].
const (
	StateAdd    = "add"
	StateUpdate = "change"
	StateRemove = "remove"
)

// StateChange is one difference between a document and the mesh. Kind is repository, node,
// assignment or suspension; Name a URL, a node, module@node or a module.
type StateChange struct {
	Action string `json:"action"`
	Kind   string `json:"kind"`
	Name   string `json:"name"`
	Detail string `json:"detail,omitempty"`
}

// StateMissing is what a document names and the mesh does not have.
type StateMissing struct {
	Reason  string `json:"reason"` // one of docs/reference/reasons.md
	Name    string `json:"name"`   // of the node or module
	Message string `json:"message"`
	Remedy  string `json:"remedy"`
}

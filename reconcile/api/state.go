package api

// StateExportOut holds the mesh's configuration as a mesh.json in canonical order.
type StateExportOut struct {
	Document []byte `json:"document"` // content of the mesh.json
}

// StateIn supplies a mesh.json to plan or apply.
type StateIn struct {
	File     string `json:"file,omitempty"`     // file name to show in errors
	Document []byte `json:"document,omitempty"` // content of the mesh.json
	Behind   bool   `json:"behind,omitempty"`   // ignore Document and read mesh.json from the repository selected by `mesh repo state`
	Prune    bool   `json:"prune,omitempty"`    // remove the repositories, manual assignments and placements that the mesh.json omits
	// RelocateStateful allows moving a stateful module to another node, even though its data is not moved
	// with it.
	RelocateStateful bool `json:"relocateStateful,omitempty"`
}

// StateWatched is the status of the mesh.json file that the operator selected with `mesh repo state`.
type StateWatched struct {
	Repository  string   `json:"repository"`
	Commit      string   `json:"commit,omitempty"` // where the file's current content was first seen
	Differences int      `json:"differences"`      // number of changes that applying the file would make
	Error       string   `json:"error,omitempty"`  // why the file cannot be applied, if so
	Unused      []string `json:"unused,omitempty"` // other repositories whose mesh.json is ignored
}

// StateApplyIn is a request to apply a mesh.json.
type StateApplyIn struct {
	StateIn
	Hash string `json:"hash"` // hash of the reviewed plan; an outdated one results in a conflict
}

// StateOut lists the planned or applied changes for a mesh.json.
type StateOut struct {
	Hash    string         `json:"hash"` // pass it as [StateApplyIn.Hash] to apply exactly these changes
	Changes []StateChange  `json:"changes"`
	Missing []StateMissing `json:"missing,omitempty"` // nothing is applied unless this is empty
	Notes   []string       `json:"notes,omitempty"`   // side effects, such as modules added as dependencies
}

// The actions of a [StateChange].
const (
	StateAdd    = "add"
	StateUpdate = "change"
	StateRemove = "remove"
)

// StateChange is one difference between a mesh.json and the running mesh.
type StateChange struct {
	Action string `json:"action"`
	Kind   string `json:"kind"` // type of the object that differs
	// Name identifies that object. Depending on Kind, it is a repository URL, a node name, "module@node" for an
	// assignment, or a module name for a suspension.
	Name   string `json:"name"`
	Detail string `json:"detail,omitempty"` // what differs, for display
}

// StateMissing describes a node or module that a mesh.json refers to but that does not exist.
type StateMissing struct {
	Reason  string `json:"reason"` // code from docs/reference/reasons.md
	Name    string `json:"name"`   // node or module name
	Message string `json:"message"`
	Remedy  string `json:"remedy"`
}

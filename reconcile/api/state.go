package api

// StateExportOut holds the mesh's configuration as a mesh.json in canonical order.
type StateExportOut struct {
	Document []byte `json:"document"` // content of the mesh.json
	// Omitted has, for each kind of entry that the caller may not read, the permission that it lacks.
	Omitted map[string]string `json:"omitted,omitempty"`
}

// StateIn supplies a mesh.json to plan or apply.
type StateIn struct {
	File     string `json:"file,omitempty"`     // file name to show in errors
	Document []byte `json:"document,omitempty"` // content of the mesh.json
	Behind   bool   `json:"behind,omitempty"`   // ignore Document and read mesh.json from the repository selected by `mesh repo state`
	Prune    bool   `json:"prune,omitempty"`    // remove the entries that this mesh.json has stated before, and now omits
	// Origin tells Document from other files, as in forge.example/shop/mesh.json. Files without one count as one file.
	Origin string `json:"origin,omitempty"`
	// RelocateStateful allows moving a stateful module to another node, even though its data is not moved
	// with it.
	RelocateStateful bool `json:"relocateStateful,omitempty"`
	// Encrypted holds the SOPS files that Document names, by path.
	Encrypted map[string][]byte `json:"encrypted,omitempty"`
}

// StateWatched is the status of the mesh.json file that the operator selected with `mesh repo state`.
type StateWatched struct {
	Repository  string   `json:"repository"`
	Commit      string   `json:"commit,omitempty"`   // where the file's current content was first seen
	Differences int      `json:"differences"`        // number of changes that applying the file would make
	Removals    int      `json:"removals,omitempty"` // number of those that need [StateIn.Prune]
	Error       string   `json:"error,omitempty"`    // why the file cannot be applied, if so
	Unused      []string `json:"unused,omitempty"`   // other repositories whose mesh.json is ignored
}

// StateApplyIn is a request to apply a mesh.json.
type StateApplyIn struct {
	StateIn
	Hash string `json:"hash"` // hash of the reviewed plan; an outdated one results in a conflict
	// Values holds the plaintext of each value in [StateOut.Needed]. No method returns it.
	Values map[string]string `json:"values,omitempty"`
}

// StateOut lists the planned or applied changes for a mesh.json.
type StateOut struct {
	Hash    string         `json:"hash"` // pass it as [StateApplyIn.Hash] to apply exactly these changes
	Changes []StateChange  `json:"changes"`
	Missing []StateMissing `json:"missing,omitempty"` // nothing is applied unless this is empty
	Notes   []string       `json:"notes,omitempty"`   // side effects, such as modules added as dependencies

	Commit string `json:"commit,omitempty"` // where the watched file's content was first seen
	// Kept lists the entries that the file omits, but that pruning does not remove.
	Kept []StateChange `json:"kept,omitempty"`
	// Waiting lists the entries that cannot be applied yet. The others are applied without them.
	Waiting []StateChange `json:"waiting,omitempty"`
	// Needed lists the values that the caller must decrypt to apply the changes, as FILE#KEY. If mesh.json selects the
	// file's format, #compose or #raw follows.
	Needed []string `json:"needed,omitempty"`
	// Encrypted holds the SOPS files with those values, by path. Only a plan has it, for a caller who may apply.
	Encrypted map[string][]byte `json:"encrypted,omitempty"`
	// Unrecorded is set in a plan if the caller should apply even without changes, so that Mesh records what the file states.
	Unrecorded bool `json:"unrecorded,omitempty"`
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
	Module string `json:"module,omitempty"` // the module that the object belongs to, if any
	// Reverts is set if a command has changed the object since the last apply.
	Reverts bool `json:"reverts,omitempty"`
}

// StateMissing describes a node or module that a mesh.json refers to but that does not exist.
type StateMissing struct {
	Reason  string `json:"reason"` // code from docs/reference/reasons.md
	Name    string `json:"name"`   // node or module name
	Message string `json:"message"`
	Remedy  string `json:"remedy"`
}

package api

// API methods for the files that containers write outside their volumes. A rule applies from the module's next release.
var (
	// VolumeAdd keeps paths of a container in volumes, with the files that it has already written there.
	VolumeAdd = Call[PathRulesIn, PathRulesOut]{"volumes", "add", "mesh:volumes:write", Mutation}
	// VolumeDiscard lets releases delete what a container writes at some paths.
	VolumeDiscard = Call[PathRulesIn, PathRulesOut]{"volumes", "discard", "mesh:volumes:write", Mutation}
)

// PathRulesIn names paths in a container.
type PathRulesIn struct {
	Module    string   `json:"module"`
	Container string   `json:"container,omitempty"` // its ID within the module; required if there are several
	Paths     []string `json:"paths"`               // absolute paths of files or directories
}

// PathRulesOut lists all rules of a module.
type PathRulesOut struct {
	Rules []PathRule `json:"rules"` // sorted by container and path
	// Unshared lists the module's other containers with the same image, which cannot share one of the kept paths.
	Unshared []string `json:"unshared,omitempty"`
}

// PathRule specifies what a release does with the files that a container has written at a path.
type PathRule struct {
	Container string `json:"container"` // its ID within the module
	Path      string `json:"path"`      // a file or directory in the container
	Keep      bool   `json:"keep"`      // false if the files are discarded
	// Pending is set if a node reports that the files to keep are not in a volume yet.
	Pending bool `json:"pending,omitzero"`
}

// WrittenPath is data that a container has written outside its volumes, and that no [PathRule] covers.
type WrittenPath struct {
	Node     string `json:"node"`
	Resource string `json:"resource"`          // the container, as MODULE/ID
	Path     string `json:"path"`              // a file or directory in the container
	Files    int    `json:"files"`             // number of files with data
	Bytes    int64  `json:"bytes"`             // their total size
	Database bool   `json:"database,omitzero"` // one of them belongs to a database
	// Startup marks a file from the container's start-up, which may be a generated key. If it is also storable, the next container gets it.
	Startup bool `json:"startup,omitzero"`
	// Storable is set if backups, moves and removals include the data.
	Storable bool `json:"storable,omitzero"`
}

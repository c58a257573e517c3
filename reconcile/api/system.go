package api

// Status is an overview of the mesh.
type Status struct {
	Mesh         string         `json:"mesh"`
	Version      string         `json:"version"` // the controller's version
	Catalogue    Catalogue      `json:"catalogue"`
	Repositories []Repository   `json:"repositories"`
	Notices      []NoticeCount  `json:"notices,omitempty"` // incoming webhooks that matched no repository
	Modules      []ModuleStatus `json:"modules"`
	Nodes        []Node         `json:"nodes"`
	Builders     []Builder      `json:"builders"`
	Queue        int            `json:"queue"`           // builds waiting or running
	State        *StateWatched  `json:"state,omitempty"` // set if a repository's mesh.json is selected
	// Replicas holds the ready and wanted replicas of each assigned or placed module, sorted by module.
	Replicas []ModuleReplicas `json:"replicas,omitempty"`
	// Health holds the verdict on each module, in the order of Modules.
	Health []ModuleHealth `json:"health,omitempty"`
	// Commits describes the commits of the modules' newest builds, keyed by hash.
	Commits map[string]Commit `json:"commits,omitempty"`
	// PinnedCommits describes the commits of the manifests that a rollback or an operator has pinned, keyed by digest.
	PinnedCommits map[string]Commit `json:"pinnedCommits,omitempty"`
	// Limited is set if the caller's role covers only part of the mesh. The lists omit the rest, and all builders.
	Limited bool `json:"limited,omitempty"`
	// Rehearsal is set if the mesh is an isolated copy that was recovered with --rehearse.
	Rehearsal bool `json:"rehearsal,omitempty"`
}

// SelfCheck is the report that `mesh doctor` prints.
type SelfCheck struct {
	OK       bool      `json:"ok"` // no finding is an error
	Findings []Finding `json:"findings"`
}

// Finding is one result of a self-check.
type Finding struct {
	Check    string `json:"check"` // name of the check, such as builds.no-builder
	Severity string `json:"severity"`
	Message  string `json:"message"`
	Fix      string `json:"fix"`             // suggested fix, often a command
	Count    int    `json:"count,omitempty"` // number of affected items, if the check counts them
	// Event is the type of the event that alerts about this problem. Without one, a lasting warning or error publishes check.failing.
	Event string `json:"event,omitempty"`
}

// VersionInfo identifies the controller's version and mesh.
type VersionInfo struct {
	Version string `json:"version"` // the controller's version
	Mesh    string `json:"mesh"`
}

// CLICommand is a subcommand that an extension adds to the `mesh` CLI. Running it calls one API method.
type CLICommand struct {
	Name    string `json:"name"`            // name of the subcommand
	Summary string `json:"summary"`         // one line of help
	Group   string `json:"group,omitempty"` // heading in the help output; defaults to Extensions
	Method  string `json:"method"`          // route relative to the base path, such as plugins/acme/widgets/poke
}

// CLICommands lists the commands added by all extensions.
type CLICommands struct {
	Commands []CLICommand `json:"commands"`
}

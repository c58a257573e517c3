package api

// Status is an overview of the mesh.
type Status struct {
	Mesh         string         `json:"mesh"`
	Version      string         `json:"version"`
	Catalogue    Catalogue      `json:"catalogue"`
	Repositories []Repository   `json:"repositories"`
	Notices      []NoticeCount  `json:"notices,omitempty"` // incoming webhooks that matched no repository
	Modules      []ModuleStatus `json:"modules"`
	Nodes        []Node         `json:"nodes"`
	Builders     []Builder      `json:"builders"`
	Queue        int            `json:"queue"` // builds waiting or running
	State        *StateWatched  `json:"state,omitempty"`
	// Replicas holds the ready and wanted replicas of each assigned or placed module, sorted by module.
	Replicas []ModuleReplicas `json:"replicas,omitempty"`
	// Limited is set if the caller's role covers only part of the mesh. The lists omit the rest, and all builders.
	Limited bool `json:"limited,omitempty"`
}

// SelfCheck is the report that `mesh doctor` prints. OK is false if any finding is an error.
type SelfCheck struct {
	OK       bool      `json:"ok"`
	Findings []Finding `json:"findings"`
}

// Finding is one result of a self-check. Severity is error, warning or info.
type Finding struct {
	Check    string `json:"check"`
	Severity string `json:"severity"`
	Message  string `json:"message"`
	Fix      string `json:"fix"`
	Count    int    `json:"count,omitempty"`
}

// VersionInfo identifies the controller's version and mesh.
type VersionInfo struct {
	Version string `json:"version"`
	Mesh    string `json:"mesh"`
}

// CLICommand is a subcommand that an extension adds to the `mesh` CLI. Running it calls one API method.
type CLICommand struct {
	Name    string `json:"name"`
	Summary string `json:"summary"`
	Group   string `json:"group,omitempty"` // heading in the help output; defaults to Extensions
	Method  string `json:"method"`          // route relative to the base path, such as plugins/acme/widgets/poke
}

// CLICommands lists the commands added by all extensions.
type CLICommands struct {
	Commands []CLICommand `json:"commands"`
}

package api

// The methods for grants: an operator's consent to one kind of access to the node, for one Compose module.
var (
	// ModuleGrantChange adds and revokes grants. A module that lacks one is held back; running containers are not stopped.
	ModuleGrantChange = Call[ModuleGrantIn, ModuleGrants]{"grants", "change", "mesh:grants:write", Mutation}
	// ModuleGrantList lists a module's grants, and those that its newest build lacks.
	ModuleGrantList = Call[ModuleGrantListIn, ModuleGrants]{"grants", "list", "mesh:grants:read", Query}
)

// ModuleGrantIn changes a module's grants in one step.
type ModuleGrantIn struct {
	Module string   `json:"module"`           // which need not have been built
	Grant  []string `json:"grant,omitempty"`  // such as privileged or path:/var/run/docker.sock
	Revoke []string `json:"revoke,omitempty"` // grants to remove
}

// ModuleGrantListIn selects a module.
type ModuleGrantListIn struct {
	Module string `json:"module"` // whose grants to list
}

// ModuleGrants describes a module's access to its nodes.
type ModuleGrants struct {
	Granted []string `json:"granted"` // what operators have granted
	Missing []string `json:"missing"` // what the newest build needs besides
}

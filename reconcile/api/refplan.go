package api

// StatePlanRef returns what applying, building and pushing would change if a repository's watched ref had the tree of another ref.
// It changes nothing. The caller must also be allowed to read the modules, configs and plans of the whole mesh.
var StatePlanRef = Call[RefPlanIn, RefPlan]{"state", "planRef", "mesh:state:read", Query}

// RefPlanIn selects the ref to plan.
type RefPlanIn struct {
	Ref string `json:"ref"` // a branch, a tag, a commit, or a full name such as refs/pull/7/merge
	// Repository is the URL of a watched repository. The default is the one with the watched mesh.json, or else the only one.
	Repository string `json:"repository,omitempty"`
	Prune      bool   `json:"prune,omitempty"` // see [StateIn.Prune]
}

// RefPlan describes the effects of merging a ref.
type RefPlan struct {
	Repository string `json:"repository"`
	Commit     string `json:"commit"`
	Subject    string `json:"subject"` // first line of the commit's message
	// Problems lists the invalid files, and why the mesh.json cannot be applied. If there are any, no nodes are planned.
	Problems []string `json:"problems,omitempty"`
	Builds   []string `json:"builds,omitempty"`  // modules to build
	Removed  []string `json:"removed,omitempty"` // modules that lose their source, but keep running
	// Estimated lists the modules whose resources only a build can determine, such as those with a VM.
	Estimated []string            `json:"estimated,omitempty"`
	State     *StateOut           `json:"state,omitempty"`    // the plan of the mesh.json, if the repository has the watched one
	Releases  map[string][]string `json:"releases,omitempty"` // by module, the nodes on which a push would change it
	Removals  map[string][]string `json:"removals,omitempty"` // the part of Releases in which the module leaves the node
	Nodes     []NodePlan          `json:"nodes,omitempty"`    // without hashes, because they cannot be pushed
}

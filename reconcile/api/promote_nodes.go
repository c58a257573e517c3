package api

var (
	// AssignmentPromotePreview finds the version of a module that one group of nodes runs, and the nodes that would be pinned to it.
	AssignmentPromotePreview = Call[PromoteNodesIn, NodePromotion]{"assignments", "promotePreview", "mesh:nodes:read", Query}
	// AssignmentPromote pins all those nodes, or none. It does not push.
	AssignmentPromote = Call[PromoteNodesIn, NodePromotion]{"assignments", "promote", "mesh:assignments:write", Mutation}
)

// PromoteNodesIn selects two groups of nodes.
type PromoteNodesIn struct {
	Module string `json:"module"`
	From   string `json:"from"` // the label of the nodes that run the version, as LABEL=VALUE
	To     string `json:"to"`   // the label of the nodes to pin
	// Hash is that of the reviewed preview. If it is set and outdated, the promotion fails with a conflict.
	Hash string `json:"hash,omitempty"`
}

// NodePromotion gives one group of nodes the version of a module that another runs.
type NodePromotion struct {
	Digest string            `json:"digest"` // of the manifest
	From   []string          `json:"from"`   // the nodes that run it
	To     map[string]string `json:"to"`     // by node, the manifest that it was assigned before
	// Behind lists the other nodes on which a deploy would change the module's build.
	Behind []string `json:"behind,omitempty"`
	Hash   string   `json:"hash"` // see [PromoteNodesIn.Hash]
}

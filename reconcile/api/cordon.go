package api

import "slices"

// NodeCordonIn blocks new assignments to a node.
type NodeCordonIn struct {
	Node   string `json:"node"`
	Reason string `json:"reason,omitempty"` // shown with the node; at most 500 bytes
}

// NodeDrainIn is a request to remove modules from a node.
type NodeDrainIn struct {
	Node   string `json:"node"`
	Reason string `json:"reason,omitempty"` // shown with the cordoned node; at most 500 bytes
	// Modules lists the modules that the previewed drain removes; see [DrainPlan.Off]. The drain is rejected if it would
	// now remove a different set. A preview ignores this field.
	Modules []string `json:"modules"`
	// RelocateStateful lets a stateful module start on another node without its data.
	RelocateStateful bool `json:"relocateStateful,omitempty"`
}

// DrainPlan describes what draining a node would do to each of its modules. The modules are sorted by name.
type DrainPlan struct {
	Node    string          `json:"node"`
	Modules []DrainedModule `json:"modules"`
}

// Off returns the names of the modules that the drain removes.
func (p DrainPlan) Off() []string {
	removed := []string{}
	for _, m := range p.Modules {
		if m.Stays == "" {
			removed = append(removed, m.Module)
		}
	}
	return removed
}

// Instead is the scheduler's choice of a replacement node for a module on a drained node.
type Instead struct {
	Node  string // the replacement node; empty if none was found
	Waits string // why no replacement node was found
}

// Moved records in the plan which node each drained module will move to. replacements is keyed by module
// name.
func (p DrainPlan) Moved(replacements map[string]Instead) {
	for i, m := range p.Modules {
		if replacement, ok := replacements[m.Module]; ok && m.Stays == "" {
			p.Modules[i].To, p.Modules[i].Waits = replacement.Node, replacement.Waits
		}
	}
}

// Involved returns the drained node and the nodes that its modules move to.
func (p DrainPlan) Involved() []string {
	nodes := []string{p.Node}
	for _, m := range p.Modules {
		if m.To != "" && !slices.Contains(nodes, m.To) {
			nodes = append(nodes, m.To)
		}
	}
	return nodes
}

// DrainedModule describes the effect of a drain on one module.
type DrainedModule struct {
	Module    string   `json:"module"`
	Stays     string   `json:"stays,omitempty"`     // why the module cannot be removed
	Elsewhere []string `json:"elsewhere,omitempty"` // other nodes that run the module; empty means downtime
	To        string   `json:"to,omitempty"`        // replacement node, for a module placed by the scheduler
	Waits     string   `json:"waits,omitempty"`     // why the scheduler found no replacement node
	Data      []string `json:"data,omitempty"`      // data volumes and paths that remain on the machine
	Secrets   []string `json:"secrets,omitempty"`   // operator-supplied secrets that are kept in case the module is assigned to this node again
}

// NodeUncordonOut is the response to uncordoning a node.
type NodeUncordonOut struct {
	Back  []string `json:"back"`            // modules that a drain had removed and that are assigned to the node again
	Notes []string `json:"notes,omitempty"` // side effects
}

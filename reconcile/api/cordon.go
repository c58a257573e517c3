package api

import "slices"

// NodeCordonIn names a node that is to get no new module.
type NodeCordonIn struct {
	Node   string `json:"node"`
	Reason string `json:"reason,omitempty"`
}

// NodeDrainIn takes modules off a node. They are those of [DrainPlan.Off]: when others could be taken off
// by now, it is refused.
type NodeDrainIn struct {
	Node    string   `json:"node"`
	Reason  string   `json:"reason,omitempty"`
	Modules []string `json:"modules"`
	// RelocateStateful lets a stateful module start on another node without its data.
	RelocateStateful bool `json:"relocateStateful,omitempty"`
}

// DrainPlan says what becomes of each module of a node that is drained, by name.
type DrainPlan struct {
	Node    string          `json:"node"`
	Modules []DrainedModule `json:"modules"`
}

// Off are the names of the modules that a drain takes off.
func (p DrainPlan) Off() []string {
	off := []string{}
	for _, m := range p.Modules {
		if m.Stays == "" {
			off = append(off, m.Module)
		}
	}
	return off
}

// Instead is another place for a module: a node, or why none will do.
type Instead struct{ Node, Waits string }

// Moved notes where modules go, by their names.
func (p DrainPlan) Moved(to map[string]Instead) {
	for i, m := range p.Modules {
		if instead, ok := to[m.Module]; ok && m.Stays == "" {
			p.Modules[i].To, p.Modules[i].Waits = instead.Node, instead.Waits
		}
	}
}

// Involved are the node, and those that get something instead of it.
func (p DrainPlan) Involved() []string {
	nodes := []string{p.Node}
	for _, m := range p.Modules {
		if m.To != "" && !slices.Contains(nodes, m.To) {
			nodes = append(nodes, m.To)
		}
	}
	return nodes
}

// DrainedModule is a module of a node that is drained.
type DrainedModule struct {
	Module    string   `json:"module"`
	Stays     string   `json:"stays,omitempty"`     // why it cannot be taken off
	Elsewhere []string `json:"elsewhere,omitempty"` // nodes that have it as well; none means that nobody does its work meanwhile
	To        string   `json:"to,omitempty"`        // of one that was placed: the node that gets it instead
	Waits     string   `json:"waits,omitempty"`     // of one that was placed: why none would do
	Data      []string `json:"data,omitempty"`      // volumes and paths with its data, which stay on the machine
	Secrets   []string `json:"secrets,omitempty"`   // that were given for it on this node, and are kept for its return
}

// NodeUncordonOut says what was put back on the node, and what follows from that.
type NodeUncordonOut struct {
	Back  []string `json:"back"`
	Notes []string `json:"notes,omitempty"`
}

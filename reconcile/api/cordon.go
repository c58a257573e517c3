package api

import (
	"slices"
	"strings"
)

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

// Evacuation returns the nodes that take part in moving a module off the drained node, or nil if it is not moved.
func (p DrainPlan) Evacuation(module string, replicas []Reservation) []string {
	if len(replicas) == 0 {
		return nil
	}
	nodes := []string{p.Node}
	for _, m := range p.Modules {
		switch {
		case m.Module != module:
		case m.Stays != "":
			return nil
		case m.To != "":
			return append(nodes, m.To)
		default:
			return nodes
		}
	}
	for _, replica := range replicas { // an earlier drain chose the destination
		for _, allocation := range replica.Allocations {
			nodes = append(nodes, allocation.Node)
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

// Describe returns what the drain does to the module, and the consequences, for display.
func (m DrainedModule) Describe() (action string, notes []string) {
	if m.Stays != "" {
		return "stays", []string{m.Stays}
	}
	action = "stops"
	switch {
	case len(m.Elsewhere) > 0:
		notes = append(notes, "runs on "+strings.Join(m.Elsewhere, ", ")+" as well")
	case m.To == "":
		notes = append(notes, "warning: it runs nowhere else")
	}
	if m.To != "" {
		action = "moves to " + m.To
	}
	if m.Waits != "" {
		action = "waits"
		notes = append(notes, m.Waits)
	}
	if len(m.Data) > 0 {
		notes = append(notes, "its data stays on the machine: "+strings.Join(m.Data, ", "))
	}
	if len(m.Secrets) > 0 {
		notes = append(notes, "its user-supplied secrets are retained: "+strings.Join(m.Secrets, ", "))
	}
	return action, notes
}

// NodeUncordonOut is the response to uncordoning a node.
type NodeUncordonOut struct {
	Back  []string `json:"back"`            // modules that a drain had removed and that are assigned to the node again
	Notes []string `json:"notes,omitempty"` // side effects
	// Placed lists the modules with a replica that was waiting for a node, and is now assigned to this one. A release of the kind
	// scale starts it with the deployed version.
	Placed []string `json:"placed,omitempty"`
}

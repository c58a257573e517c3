package api

import "strings"

// AssignIn is a request to assign a module to a node. Anything that the request omits keeps its current value.
type AssignIn struct {
	Module   string            `json:"module"`
	Node     string            `json:"node"`
	Settings map[string]string `json:"settings,omitempty"` // by name; each value is converted to the type that the module declares
	Bindings map[string]string `json:"bindings,omitempty"` // chosen provider ("module@node"), keyed by provision name
	Unset    []string          `json:"unset,omitempty"`    // settings and bindings to reset to their defaults
	At       string            `json:"at,omitempty"`       // manifest digest, or unique prefix, to pin the module to
	Latest   bool              `json:"latest,omitempty"`   // remove the pin and follow the newest manifest
	Cordoned bool              `json:"cordoned,omitempty"` // assign even if the node is cordoned
	// Shares names, for each provision, another module whose database all replicas use. "" selects the module's own.
	Shares map[string]string `json:"shares,omitempty"`
	// RelocateStateful lets a stateful module start on this node without its data.
	RelocateStateful bool `json:"relocateStateful,omitempty"`
}

// AssignOut is the response to assigning a module to a node.
type AssignOut struct {
	Assignment Assignment `json:"assignment"`
	Notes      []string   `json:"notes,omitempty"` // dependencies that were added, and problems that block deployment
}

// UnassignIn removes a module from a node.
type UnassignIn struct {
	Module string `json:"module"`
	Node   string `json:"node"`
}

// UnassignOut is the response to removing a module from a node.
type UnassignOut struct {
	Dropped []string `json:"dropped"` // automatically added dependencies that were removed too, such as postgres@n1
}

// Assignment specifies that a module should run on a node.
type Assignment struct {
	Module   string            `json:"module"`
	Node     string            `json:"node"`
	Settings map[string]string `json:"settings,omitempty"` // values that replace the module's defaults, by name
	Bindings map[string]string `json:"bindings,omitempty"` // chosen provider ("module@node"), keyed by provision name
	Origin   string            `json:"origin"`             // creator: "hand" (operator), "placer" (scheduler), "genesis" (installer) or "brought" (dependency)
	At       string            `json:"at,omitempty"`       // digest of the pinned manifest; empty follows the newest
	// RolledBack is the digest of the manifest that the module was rolled back from. If set, the assignment's
	// pin is temporary: it ends when a change of the module's own source is built.
	RolledBack string `json:"rolledBack,omitempty"`
	// Pool names the pool whose policy made the assignment. Its origin is then "hand".
	Pool string `json:"pool,omitempty"`
	// Config is the config that a declaration was composed with. It is zero elsewhere.
	Config ConfigRevision `json:"config,omitzero"`
}

// AssignmentListOut is the response to a request to list assignments.
type AssignmentListOut struct {
	Assignments []Assignment `json:"assignments"`
}

// Pin fixes an assignment to one manifest, regardless of newer builds.
type Pin struct {
	At     string `json:"at"`               // the manifest's digest
	Newest string `json:"newest,omitempty"` // digest of the module's newest manifest
	// RolledBack is the digest of the manifest that was in use before a rollback. It is empty unless a
	// rollback created this pin. A rollback's pin is removed when a newer manifest is built.
	RolledBack string `json:"rolledBack,omitempty"`
}

// String describes the pin for display.
func (p Pin) String() string {
	switch {
	case p.RolledBack != "":
		return "rolled back from " + Short(p.RolledBack) + " to " + Short(p.At) + " until its source changes"
	case p.Newest != p.At:
		return "pinned to " + Short(p.At) + "; " + Short(p.Newest) + " is the newest"
	}
	return "pinned to " + Short(p.At) + ", the newest"
}

// Short abbreviates a digest or commit hash to its first twelve hex digits.
func Short(hash string) string {
	hash = strings.TrimPrefix(hash, "sha256:")
	return hash[:min(len(hash), 12)]
}

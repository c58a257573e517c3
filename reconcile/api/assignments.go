package api

import "strings"

// AssignIn assigns a module to a node. Settings are given as strings and converted to their declared type.
// Bindings map a provision to its provider, as "module@node". Unset lists the settings and bindings to reset
// to their defaults; other existing ones are kept.
type AssignIn struct {
	Module   string            `json:"module"`
	Node     string            `json:"node"`
	Settings map[string]string `json:"settings,omitempty"`
	Bindings map[string]string `json:"bindings,omitempty"`
	Unset    []string          `json:"unset,omitempty"`
	At       string            `json:"at,omitempty"`       // manifest digest, or unique prefix, to pin the module to
	Latest   bool              `json:"latest,omitempty"`   // remove the pin and follow the newest manifest
	Cordoned bool              `json:"cordoned,omitempty"` // assign even if the node is cordoned
}

// AssignOut is the response to assigning a module to a node. It holds the stored assignment, and notes about
// added dependencies and about problems that block the module's deployment.
type AssignOut struct {
	Assignment Assignment `json:"assignment"`
	Notes      []string   `json:"notes,omitempty"`
}

// UnassignIn removes a module from a node.
type UnassignIn struct {
	Module string `json:"module"`
	Node   string `json:"node"`
}

// UnassignOut lists the automatically added dependencies that were removed with the module, such as
// postgres@n1.
type UnassignOut struct {
	Dropped []string `json:"dropped"`
}

// Assignment specifies that a module should run on a node.
type Assignment struct {
	Module   string            `json:"module"`
	Node     string            `json:"node"`
	Settings map[string]string `json:"settings,omitempty"`
	Bindings map[string]string `json:"bindings,omitempty"`
	Origin   string            `json:"origin"`       // creator: "hand" (operator), "placer" (scheduler), "genesis" (installer) or "brought" (dependency)
	At       string            `json:"at,omitempty"` // digest of the pinned manifest; empty follows the newest
	// RolledBack is the digest of the manifest that a rollback replaced. If it is set, the assignment is
	// pinned only until a newer manifest is built.
	RolledBack string `json:"rolledBack,omitempty"`
}

// AssignmentListOut is the response to a request to list assignments.
type AssignmentListOut struct {
	Assignments []Assignment `json:"assignments"`
}

// Pin fixes an assignment to one manifest, regardless of newer builds.
type Pin struct {
	At     string `json:"at"`               // the manifest's digest
	Newest string `json:"newest,omitempty"` // digest of the module's newest manifest
	// RolledBack is set if a rollback created this pin. It holds the digest of the manifest that the rollback
	// replaced. Such a pin is removed when a newer manifest is built.
	RolledBack string `json:"rolledBack,omitempty"`
}

// String describes the pin for display.
func (p Pin) String() string {
	switch {
	case p.RolledBack != "":
		return "rolled back from " + Short(p.RolledBack) + " to " + Short(p.At) + " until a newer one is built"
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

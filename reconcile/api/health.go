package api

import (
	"strings"

	"github.com/mesh-control/mesh/schema"
)

// ModuleHealth is the controller's verdict on a module. Every command, page, event and metric shows the same one.
type ModuleHealth struct {
	Module  string   `json:"module"`
	Health  string   `json:"health"`            // see [ModuleSummary.Health]
	State   string   `json:"state"`             // see [ModuleSummary.State]
	Summary string   `json:"summary"`           // one line that explains Health
	Next    string   `json:"next,omitempty"`    // the suggested command
	Problem *Problem `json:"problem,omitempty"` // see [ModuleSummary.Problem]
	Unused  bool     `json:"unused,omitempty"`  // in a [Status], the module came with Mesh, is on no node and has no problem

	Behind   bool     `json:"behind,omitempty"`   // see [ModuleSummary.Behind]
	Deployed *Version `json:"deployed,omitempty"` // see [ModuleSummary.Deployed]; set only in a [Status]
}

// Explanation returns the summary and the cause of the problem as one line.
func (h ModuleHealth) Explanation() string {
	if h.Problem == nil {
		return h.Summary
	}
	cause, _, _ := strings.Cut(h.Problem.Cause, "\n")
	text := strings.TrimSuffix(h.Problem.Message+": "+cause, ": ")
	if h.Summary != h.Problem.Message {
		return h.Summary + "; " + text
	}
	return text
}

// Values of [ModuleSummary.State].
const (
	ModuleOK       = "ok"       // every replica serves the version that it should
	ModuleFailing  = "failing"  // a replica is unhealthy or keeps crashing
	ModuleDegraded = "degraded" // a replica has no node, or a scheduled job fails
	ModuleUnknown  = "unknown"  // one of its nodes is unreachable
	ModuleBlocked  = "blocked"  // it is held back from a node
	ModulePending  = "pending"  // a change has not reached all its nodes
	ModuleStopped  = "stopped"  // an operator stopped it
	ModuleIdle     = "idle"     // it is assigned to no node
)

// ResourceFault is the cause of a resource's failure or last exit.
type ResourceFault struct {
	Module   string       `json:"module"`
	Resource string       `json:"resource"` // the resource's ID
	Fault    schema.Fault `json:"fault"`    // the cause
}

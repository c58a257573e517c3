package api

import (
	"time"

	"github.com/mesh-control/mesh/schema"
)

// UnreachableAfter is how old a node's last report may be before its replicas stop counting as ready. It allows
// for two missed reports.
const UnreachableAfter = 35 * time.Second

// ModuleReplicas compares the replicas that a module should have with what its nodes report.
type ModuleReplicas struct {
	Module  string    `json:"module"`
	Ready   int       `json:"ready"`             // replicas that are healthy on a reachable node
	Wanted  int       `json:"wanted"`            // assignments, plus replicas that are waiting for a node; 0 if stopped
	Stopped bool      `json:"stopped,omitempty"` // an operator stopped the module
	Heal    bool      `json:"heal,omitempty"`    // lost replicas are replaced automatically
	Nodes   []Replica `json:"nodes"`
	// Sandboxes has an entry for each deployed template.
	Sandboxes []SandboxPool `json:"sandboxes,omitempty"`
}

// Replica is the state of a module on one node.
type Replica struct {
	Node     string `json:"node,omitempty"`     // empty while the replica is waiting for a node
	State    string `json:"state"`              // ready, starting, failing, pending, unreachable, unplaced, delayed or stopped
	Manifest string `json:"manifest,omitempty"` // digest of the manifest that the node runs
	Restarts int    `json:"restarts,omitempty"`
	Message  string `json:"message,omitempty"`
	// Fault is why the replica is not ready. A ready replica has one while it keeps crashing.
	Fault schema.Fault `json:"fault,omitzero"`
}

// The states of a [Replica].
const (
	ReplicaReady       = "ready"
	ReplicaStarting    = "starting"
	ReplicaFailing     = "failing"
	ReplicaPending     = "pending" // assigned, but not deployed
	ReplicaUnreachable = "unreachable"
	ReplicaUnplaced    = "unplaced"
	ReplicaDelayed     = "delayed" // its start time has not come; not counted as wanted
	ReplicaStopped     = "stopped"
)

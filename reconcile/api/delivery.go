package api

import (
	"strings"
	"time"
)

// PlanIn asks what a push would change: nodes by name, or every node that is behind.
type PlanIn struct {
	Nodes  []string `json:"nodes,omitempty"`
	Behind bool     `json:"behind,omitempty"`
}

// PlanOut is the plan per node. Empty: nothing would change.
type PlanOut struct {
	Nodes []NodePlan `json:"nodes"`
}

// NodePlan is what a push would change on a node. Hash locks a push to it.
type NodePlan struct {
	Node      string    `json:"node"`
	Hash      string    `json:"hash"`
	Changes   []Change  `json:"changes"`
	Behind    bool      `json:"behind"` // a push would tell it something new, or again what it has not applied
	Blocked   []Blocked `json:"blocked,omitempty"`
	Suspended string    `json:"suspended,omitempty"` // by whom, when and why: no push takes it
	// Pins are the modules that do not get their newest manifest, by name.
	Pins     map[string]Pin `json:"pins,omitempty"`
	Warnings []PlanWarning  `json:"warnings,omitempty"`
}

// PlanWarning is a consequence of a push that the operator may not expect. It does not block the push.
type PlanWarning struct {
	Module  string `json:"module,omitempty"`
	Message string `json:"message"`
	Remedy  string `json:"remedy,omitempty"`
}

// Change is one resource's. Action is create, update, recreate, restart, retry or remove.
type Change struct {
	Resource string `json:"resource"`
	Type     string `json:"type"`
	Action   string `json:"action"`
	Detail   string `json:"detail,omitempty"` // secrets masked
	// Interrupts is set if the change stops an existing container or service.
	Interrupts bool `json:"interrupts,omitempty"`
}

// Blocked says why a module does not go out, and what to do.
type Blocked struct {
	Module  string `json:"module"`
	Reason  string `json:"reason"` // one of docs/reference/reasons.md
	Message string `json:"message"`
	Remedy  string `json:"remedy,omitempty"`
}

// Messages says in one line why something is held back.
func Messages(blocked []Blocked) string {
	texts := make([]string, len(blocked))
	for i, b := range blocked {
		texts[i] = b.Message
	}
	return strings.Join(texts, "; ")
}

// PushIn pushes exactly the plans shown: node to hash. A hash that no longer holds is a
// conflict.
type PushIn struct {
	Plans map[string]string `json:"plans"`
}

// PushOut is one line per node.
type PushOut struct {
	Nodes []NodePush `json:"nodes"`
}

// NodePush says what happened to one node's push. State is pushed, applied, failed,
// refused, rolled-back, waiting, conflict, suspended, superseded, or not-pushed of one whose wave never came.
type NodePush struct {
	Node       string    `json:"node"`
	Generation int64     `json:"generation,omitempty"`
	State      string    `json:"state"`
	Again      bool      `json:"again,omitempty"` // the generation was pushed before, and is still what the node should be
	Message    string    `json:"message,omitempty"`
	Blocked    []Blocked `json:"blocked,omitempty"`
	LastReport time.Time `json:"lastReport,omitzero"`
}

// The states of a [NodePush] beside those of a [Node].
const (
	PushWaiting    = "waiting"    // the node has not settled on it
	PushConflict   = "conflict"   // the node should be something else than the plan that was shown
	PushLeft       = "not-pushed" // its wave never came
	PushSuperseded = "superseded" // a newer generation replaced it before the node reported a result
)

// DeliveryWatchIn waits up to 10 s for the named nodes to reach the generations given.
type DeliveryWatchIn struct {
	Generations map[string]int64 `json:"generations"`
}

// DeliveryWatchOut is each node's state now; Done when every one has settled.
type DeliveryWatchOut struct {
	Nodes []NodePush `json:"nodes"`
	Done  bool       `json:"done"`
}

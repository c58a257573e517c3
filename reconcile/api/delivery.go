package api

import (
	"context"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/mesh-control/mesh/schema"
)

// PlanIn requests a preview of a push. Set exactly one of Nodes and Behind.
type PlanIn struct {
	Nodes  []string `json:"nodes,omitempty"`  // names of the nodes to plan
	Behind bool     `json:"behind,omitempty"` // plan every node that is behind
	Retry  bool     `json:"retry,omitempty"`  // see [PushIn.Retry]
	// Modules requests [PlanOut.Modules].
	Modules  bool `json:"modules,omitempty"`
	Whole    bool `json:"whole,omitempty"`    // see [PushIn.Whole]
	NoBackup bool `json:"noBackup,omitempty"` // see [PushIn.NoBackup]
}

// PlanOut holds one plan per node. It is empty if nothing would change.
type PlanOut struct {
	Nodes []NodePlan `json:"nodes"`
	// Modules has the release of each changed module that the caller may read. The changed resources are in Nodes.
	Modules []ReleasePlan `json:"modules,omitempty"`
	// Hash identifies the whole plan: its nodes, their declarations, and what changes or is held back on each.
	Hash string `json:"hash,omitempty"`
	// RolledBack lists the modules that a rollback keeps from their newest build, which the plan therefore lacks.
	RolledBack []string `json:"rolledBack,omitempty"`
	// Uncomposed lists the nodes that the plan leaves out, because their desired state is not known. If there are no other changes,
	// or the request names such a node, the call fails instead.
	Uncomposed []UncomposedNode `json:"uncomposed,omitempty"`
}

// UncomposedNode is a node whose declaration could not be computed.
type UncomposedNode struct {
	Node  string `json:"node"`            // the node's name
	Error string `json:"error,omitempty"` // empty if the computation is still running
}

// UncomposedError describes [PlanOut.Uncomposed], or returns nil if that is empty.
func (p PlanOut) UncomposedError() error {
	if len(p.Uncomposed) == 0 {
		return nil
	}
	first := p.Uncomposed[0]
	err := &Error{Code: CodeBlocked, Remedy: "try again; if it persists, see mesh doctor and mesh logs controller"}
	if first.Error == "" {
		err.Reason, err.Subject = ReasonComposing, first.Node
		err.Message = "the declaration of " + first.Node + " is still being computed"
	} else {
		err.Message = "cannot compute the declaration of " + first.Node + ": " + first.Error
	}
	if len(p.Uncomposed) > 1 {
		err.Message += "; " + strconv.Itoa(len(p.Uncomposed)) + " nodes are affected"
	}
	return err
}

// PlanWithRetry plans a push that tries rolled-back modules again, and returns the value for [PushIn.Retry].
func PlanWithRetry(ctx context.Context, caller Caller, nodes ...string) (plan PlanOut, retry bool, err error) {
	plan, err = DeliveryPlan.Do(ctx, caller, PlanIn{Nodes: nodes})
	if retry = slices.ContainsFunc(plan.Nodes, func(n NodePlan) bool { return len(n.RolledBack) > 0 }); retry {
		plan, err = DeliveryPlan.Do(ctx, caller, PlanIn{Nodes: nodes, Retry: true})
	}
	return plan, retry, err
}

// NodePlan lists the changes that a push would make on a node.
type NodePlan struct {
	Node      string    `json:"node"`
	Hash      string    `json:"hash"` // pass it in [PushIn] to push exactly this plan
	Changes   []Change  `json:"changes"`
	Behind    bool      `json:"behind"` // true if the node needs a push: its declaration has changed or has not been applied
	Blocked   []Blocked `json:"blocked,omitempty"`
	Suspended string    `json:"suspended,omitempty"` // who suspended pushes to the node, when and why
	// Rollout is the ID of an unfinished rollout that the node has yet to apply. Other pushes leave the node out.
	Rollout string `json:"rollout,omitempty"`
	// Pins holds the pinned modules, keyed by module name.
	Pins     map[string]Pin `json:"pins,omitempty"`
	Warnings []PlanWarning  `json:"warnings,omitempty"`
	// RolledBack lists the modules whose pending version failed before. Only [PushIn.Retry] tries them again.
	RolledBack []string `json:"rolledBack,omitempty"`
}

// PlanWarning is a consequence of a push that the operator may not expect. It does not block the push.
type PlanWarning struct {
	Module  string `json:"module,omitempty"`
	Message string `json:"message"`
	Remedy  string `json:"remedy,omitempty"`
}

// Change is a planned change to one resource.
type Change struct {
	Resource string `json:"resource"`         // resource ID in the form "<module>/<id>"
	Type     string `json:"type"`             // type of the resource, such as container
	Action   string `json:"action"`           // create, update, recreate, restart, retry or remove
	Detail   string `json:"detail,omitempty"` // description of the change, with secret values masked
	// Interrupts is set if the change stops an existing container or service.
	Interrupts bool `json:"interrupts,omitempty"`
}

// Blocked explains why a module cannot be pushed and how to fix it.
type Blocked struct {
	Module  string `json:"module"`
	Reason  string `json:"reason"` // code from docs/reference/reasons.md
	Message string `json:"message"`
	Remedy  string `json:"remedy,omitempty"`
	Set     string `json:"set,omitempty"`    // the argument of --set in Remedy, if a setting must change
	Volume  string `json:"volume,omitempty"` // the first of the module's own volumes that is the cause, if any
}

// Messages joins the distinct messages in blocked into one line.
func Messages(blocked []Blocked) string {
	var texts []string
	for _, b := range blocked {
		if !slices.Contains(texts, b.Message) { // replicas often have the same reason
			texts = append(texts, b.Message)
		}
	}
	return strings.Join(texts, "; ")
}

// PushIn pushes previously reviewed plans.
type PushIn struct {
	Plans map[string]string `json:"plans"` // plan hashes by node name; an outdated hash results in a conflict
	// Retry tries modules again whose pending version was rolled back.
	Retry bool `json:"retry,omitempty"`
	// Whole sends all nodes their whole declarations at once, after the release jobs. No replica tests a version first, and each
	// host rolls back only its own failures.
	Whole    bool `json:"whole,omitempty"`
	NoBackup bool `json:"noBackup,omitempty"` // see [ReleaseIn.NoBackup]
	// Wave is the number or percentage of nodes to push at a time; empty for all. A failure stops the later waves.
	Wave  string   `json:"wave,omitempty"`
	First []string `json:"first,omitempty"` // nodes for the first waves
	// Exact refuses the whole push if any node cannot be sent its plan. Otherwise only that node is skipped.
	Exact bool `json:"exact,omitempty"`

	SoakSeconds *int `json:"soakSeconds,omitempty"` // see [ReleaseIn.SoakSeconds]
}

// PushOut holds the push result for each node.
type PushOut struct {
	Nodes []NodePush `json:"nodes"`
	// Parts has each module's result in the output of mesh push. The API returns them in [Release.Parts].
	Parts []PushPart `json:"parts,omitempty"`
}

// NodePush is the status of a push to one node.
type NodePush struct {
	Node       string `json:"node"`
	Generation int64  `json:"generation,omitempty"`
	// State is pushed, applied, failed, refused, rolled-back, waiting, conflict, suspended, superseded or not-pushed.
	State      string    `json:"state"`
	Again      bool      `json:"again,omitempty"` // the declaration is unchanged, so the existing generation was resent
	Message    string    `json:"message,omitempty"`
	Blocked    []Blocked `json:"blocked,omitempty"`
	LastReport time.Time `json:"lastReport,omitzero"`
	// Release is set if the push changes modules or has waves. Generation is then
	// provisional: watching it returns the generation that was eventually sent.
	Release int64 `json:"release,omitempty"`
	// Fault is the cause behind Message, if the push failed on the node.
	Fault schema.Fault `json:"fault,omitzero"`
	// Warnings name the data outside volumes that the push has moved into restore points, and the VMs that run without an agent.
	Warnings []PlanWarning `json:"warnings,omitempty"`
}

// States of a [NodePush], in addition to those of a [Node].
const (
	PushWaiting    = "waiting"    // the node has not reported a result yet
	PushConflict   = "conflict"   // the desired state changed after the plan was made, or the node's data may be newer than it
	PushLeft       = "not-pushed" // the push was sent in waves and stopped before reaching this node
	PushSuperseded = "superseded" // a newer generation replaced it before the node reported a result
)

// DeliveryWatchIn is a request to wait up to 10 s for the results of a push.
type DeliveryWatchIn struct {
	Generations map[string]int64 `json:"generations"`      // by node name, the generation that the push returned
	NoWait      bool             `json:"noWait,omitempty"` // return the current states at once
}

// DeliveryWatchOut holds the current push status of each node.
type DeliveryWatchOut struct {
	Nodes []NodePush `json:"nodes"`
	Done  bool       `json:"done"` // every node has a final result
}

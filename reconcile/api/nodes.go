package api

import (
	"time"

	"github.com/mesh-control/mesh/schema"
)

// NodeAddIn registers a node that genesis installed or that has joined. For a known node with the same keys, it
// changes only the address.
type NodeAddIn struct {
	Name       string            `json:"name"`             // name of the node
	Address    string            `json:"address"`          // at which other machines reach the node
	Identity   []byte            `json:"identity"`         // ed25519 public key
	SealingKey []byte            `json:"sealingKey"`       // X25519 public key, to which the node's secrets are sealed
	Labels     map[string]string `json:"labels,omitempty"` // initial labels

	PublicAddress string `json:"publicAddress,omitempty"` // IPv4 address or host name that NAT maps to the node
	Remote        bool   `json:"remote,omitempty"`        // the node is outside the control plane's network
}

// Node is a machine in the mesh. State is one of the node state constants, such as [NodeApplied]. While
// pushes to the node are suspended, "suspended" replaces the states "applied", "behind" and "pushed".
type Node struct {
	Name         string            `json:"name"`    // name of the node
	Address      string            `json:"address"` // at which other machines reach the node
	State        string            `json:"state"`
	Reasons      []Reason          `json:"reasons,omitempty"` // why the node is behind or needs attention
	Labels       map[string]string `json:"labels,omitempty"`
	Capabilities []string          `json:"capabilities,omitempty"` // features that the node's host reports
	DeclaredAt   time.Time         `json:"declaredAt,omitzero"`    // when the desired state last changed
	Pushed       int64             `json:"pushed"`                 // generation last pushed
	PushedAt     time.Time         `json:"pushedAt,omitzero"`
	Applied      int64             `json:"applied"`            // generation last applied
	AppliedAt    time.Time         `json:"appliedAt,omitzero"` // when the node first reported the generation in Applied
	LastReport   time.Time         `json:"lastReport,omitzero"`
	Host         string            `json:"host,omitempty"`      // mesh-host version
	Outcome      string            `json:"outcome,omitempty"`   // the host's result for the last push; empty until it reports one
	Cause        string            `json:"cause,omitempty"`     // why that push did not succeed
	Drift        []string          `json:"drift,omitempty"`     // drift that the host detected and repaired, by resource
	Suspended    string            `json:"suspended,omitempty"` // who suspended pushes to the node, when and why
	Cordoned     string            `json:"cordoned,omitempty"`  // who cordoned the node, when and why
	Modules      []NodeModule      `json:"modules,omitempty"`
	Clones       []Machine         `json:"clones,omitempty"` // set if several machines report as this node
	// FailedResource is the ID of the resource that Cause is about. It is empty if the cause concerns the whole node.
	FailedResource string `json:"failedResource,omitempty"`

	PublicAddress string `json:"publicAddress,omitempty"` // IPv4 address or host name that NAT maps to the node
	Remote        bool   `json:"remote,omitempty"`        // the node is outside the control plane's network

	// HostRelease is the release whose source the mesh built the host from. Host is then a commit.
	HostRelease string `json:"hostRelease,omitempty"`
}

// SilentAfter is how old a node's last report may be before the node counts as silent.
const SilentAfter = 90 * time.Second

// States of a [Node]. [Generation] and [NodePush] use some of them too.
const (
	NodeApplied    = "applied"
	NodeBehind     = "behind"
	NodePushed     = "pushed"
	NodeFailed     = "failed"
	NodeRefused    = "refused"
	NodeRolledBack = "rolled-back"
	NodeSilent     = "silent"
	NodeNeverHeard = "never-heard"
	NodeCloned     = "cloned" // several machines report as this node
	NodeSuspended  = "suspended"
)

// ApplyFailed reports whether outcome, a push result or node state, means that the node failed to apply its
// declaration.
func ApplyFailed(outcome string) bool {
	return outcome == NodeFailed || outcome == NodeRefused || outcome == NodeRolledBack
}

// On returns the status of module on the node, or nil if it is neither running nor assigned there.
func (n Node) On(module string) *NodeModule {
	for i := range n.Modules {
		if n.Modules[i].Module == module {
			return &n.Modules[i]
		}
	}
	return nil
}

// Machine identifies a machine that sends a node's reports. It tells machines apart when several use the same
// node identity, for example after a VM was cloned.
type Machine struct {
	Hostname string    `json:"hostname"`
	ID       string    `json:"id,omitempty"`      // the hardware ID, or else the content of /etc/machine-id
	Address  string    `json:"address,omitempty"` // address from which the machine connects to the broker
	Heard    time.Time `json:"heard"`             // when the machine last reported
}

// NodeModule is the actual and desired state of a module on a node.
type NodeModule struct {
	Module   string `json:"module"`
	Running  string `json:"running,omitempty"`  // digest of the manifest that the node has applied
	Told     string `json:"told,omitempty"`     // digest of the manifest last pushed to the node
	Declared string `json:"declared,omitempty"` // digest of the manifest that the next push would send
	State    string `json:"state"`              // running, failing, behind, blocked, pending
	Cause    string `json:"cause,omitempty"`    // the host's message for the first failing resource
	// Blocked explains why the newest manifest cannot be pushed.
	Blocked []Blocked `json:"blocked,omitempty"`
	Pin     *Pin      `json:"pin,omitempty"` // nil if the module follows the newest manifest
	// Outcome is the status of the module's last push, including its settings and secrets. It is empty if the
	// node has applied the push. Otherwise it is "pushed" (no result yet), "failed", "refused" or
	// "rolled-back".
	Outcome string `json:"outcome,omitempty"`
	// Partial lists the resources that a failed update of the module left in place on the node.
	Partial []string `json:"partial,omitempty"`
}

// The states of a [NodeModule].
const (
	NodeModuleRunning = "running"
	NodeModuleFailing = "failing"
	NodeModuleBehind  = "behind"
	NodeModuleBlocked = "blocked"
	NodeModulePending = "pending"
)

// NodeRef names a node.
type NodeRef struct {
	Node string `json:"node"`
}

// NodeListOut holds the nodes, sorted by name.
type NodeListOut struct {
	Nodes []Node `json:"nodes"`
}

// NodeShowOut is a node with its resources as last reported.
type NodeShowOut struct {
	Node      Node                    `json:"node"`
	Resources []schema.ResourceStatus `json:"resources"`
	Agent     schema.Agent            `json:"agent"`
	Faults    []ResourceFault         `json:"faults,omitempty"` // the causes behind the resources' messages
}

// NodeLabelIn changes a node's labels.
type NodeLabelIn struct {
	Node   string            `json:"node"`
	Labels map[string]string `json:"labels"` // labels to set; an empty value removes one, and others are kept
}

// NodeSuspendIn suspends or resumes pushes to a node.
type NodeSuspendIn struct {
	Node      string `json:"node"`
	Suspended bool   `json:"suspended"`        // true suspends, false resumes
	Reason    string `json:"reason,omitempty"` // shown with the suspended node; at most 500 bytes
}

package api

import (
	"time"

	"github.com/mesh-control/mesh/schema"
)

// NodeAddIn records a node that genesis made or that has joined. Keys are public halves.
type NodeAddIn struct {
	Name       string            `json:"name"`
	Address    string            `json:"address"`
	Identity   []byte            `json:"identity"` // ed25519 public key
	SealingKey []byte            `json:"sealingKey"`
	Labels     map[string]string `json:"labels,omitempty"`
}

// Node is a machine in the mesh. State is one of applied, behind, pushed, failed, refused,
// rolled-back, silent, never-heard, cloned, or suspended where it would be one of the first three.
type Node struct {
	Name         string            `json:"name"`
	Address      string            `json:"address"`
	State        string            `json:"state"`
	Reasons      []Reason          `json:"reasons,omitempty"`
	Labels       map[string]string `json:"labels,omitempty"`
	Capabilities []string          `json:"capabilities,omitempty"`
	DeclaredAt   time.Time         `json:"declaredAt,omitzero"` // when what it should be last changed
	Pushed       int64             `json:"pushed"`              // generation last pushed
	PushedAt     time.Time         `json:"pushedAt,omitzero"`
	Applied      int64             `json:"applied"`            // generation last applied
	AppliedAt    time.Time         `json:"appliedAt,omitzero"` // when it first said so
	LastReport   time.Time         `json:"lastReport,omitzero"`
	Host         string            `json:"host,omitempty"` // version of the host that reports
	Outcome      string            `json:"outcome,omitempty"`
	Cause        string            `json:"cause,omitempty"`
	Drift        []string          `json:"drift,omitempty"`     // what its host found changed and put right, by resource
	Suspended    string            `json:"suspended,omitempty"` // by whom, when and why pushes leave it alone
	Cordoned     string            `json:"cordoned,omitempty"`  // by whom, when and why it gets no new module
	Modules      []NodeModule      `json:"modules,omitempty"`
	Clones       []Machine         `json:"clones,omitempty"` // the machines that all say they are this node
}

// SilentAfter is how old a node's last report may be before the node counts as silent.
const SilentAfter = 90 * time.Second

// The states of a [Node]. Those of its generations and of a push are among them.
const (
	NodeApplied    = "applied"
	NodeBehind     = "behind"
	NodePushed     = "pushed"
	NodeFailed     = "failed"
	NodeRefused    = "refused"
	NodeRolledBack = "rolled-back"
	NodeSilent     = "silent"
	NodeNeverHeard = "never-heard"
	NodeCloned     = "cloned" // two machines say they are it
	NodeSuspended  = "suspended"
)

// ApplyFailed says whether a node's outcome or state is that it tried what it was told, and did not
// settle on it.
func ApplyFailed(outcome string) bool {
	return outcome == NodeFailed || outcome == NodeRefused || outcome == NodeRolledBack
}

// On is a module on the node, nil when it neither is nor should be there.
func (n Node) On(module string) *NodeModule {
	for i := range n.Modules {
		if n.Modules[i].Module == module {
			return &n.Modules[i]
		}
	}
	return nil
}

// Machine is one of several that say they are the same node.
type Machine struct {
	Hostname string    `json:"hostname"`
	ID       string    `json:"id,omitempty"`
	Address  string    `json:"address,omitempty"` // from which it reaches the broker
	Heard    time.Time `json:"heard"`
}

// NodeModule is a module on a node: what runs and what would.
type NodeModule struct {
	Module   string `json:"module"`
	Running  string `json:"running,omitempty"`  // manifest digest applied
	Told     string `json:"told,omitempty"`     // manifest digest last pushed
	Declared string `json:"declared,omitempty"` // manifest digest composed now
	State    string `json:"state"`              // running, failing, behind, blocked, pending
	Cause    string `json:"cause,omitempty"`    // what its host says of the first of its resources that is not as told
	// Blocked is why its newest manifest does not go out.
	Blocked []Blocked `json:"blocked,omitempty"`
	Pin     *Pin      `json:"pin,omitempty"` // nil where it gets the newest manifest
	// Outcome is pushed, failed, refused or rolled-back while the module's last pushed definition, including
	// settings and secrets, is not applied. Otherwise it is empty.
	Outcome string `json:"outcome,omitempty"`
	// Partial lists the resources of a failed update that remain in place.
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

// NodeListOut lists nodes by name.
type NodeListOut struct {
	Nodes []Node `json:"nodes"`
}

// NodeShowOut is a node with its resources as last reported.
type NodeShowOut struct {
	Node      Node                    `json:"node"`
	Resources []schema.ResourceStatus `json:"resources"`
	Agent     schema.Agent            `json:"agent"`
}

// NodeLabelIn sets labels; an empty value removes one.
type NodeLabelIn struct {
	Node   string            `json:"node"`
	Labels map[string]string `json:"labels"`
}

// NodeSuspendIn names a node that pushes are to leave alone, or take again.
type NodeSuspendIn struct {
	Node      string `json:"node"`
	Suspended bool   `json:"suspended"`
	Reason    string `json:"reason,omitempty"`
}

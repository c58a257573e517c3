package api

import "time"

// API methods for reading the CPU, memory and disk that nodes and their workloads use. For the amounts that are
// reserved, see [CapacityShow].
var (
	// UsageNodes returns the current resource use of nodes.
	UsageNodes = Call[NodeUsageIn, NodeUsageOut]{"usage", "nodes", "mesh:usage:read", Query}
	// UsageWorkloads returns the current resource use of containers and services.
	UsageWorkloads = Call[WorkloadUsageIn, WorkloadUsageOut]{"usage", "workloads", "mesh:usage:read", Query}
	// UsageHistory returns a node's resource use over the last hour or day.
	UsageHistory = Call[UsageHistoryIn, UsageHistoryOut]{"usage", "history", "mesh:usage:read", Query}
)

// Use holds measured amounts, in the units of capacity. A nil field was not measured.
type Use struct {
	CPU    *int64 `json:"cpu,omitempty"`    // thousandths of a core, averaged since the previous sample
	Memory *int64 `json:"memory,omitempty"` // bytes, without file cache that the kernel can reclaim
	Disk   *int64 `json:"disk,omitempty"`   // bytes of the file system that holds the host's state; nodes only
}

// NodeUsageIn selects nodes, and requires the permission on each.
type NodeUsageIn struct {
	Nodes []string `json:"nodes,omitempty"` // empty selects all that the caller may read
}

// NodeUsageOut lists nodes by name.
type NodeUsageOut struct {
	Nodes []NodeUsage `json:"nodes"`
}

// NodeUsage is a node's current resource use. Used is empty if the node is unreachable, or its host is too old to
// measure it.
type NodeUsage struct {
	Node  string    `json:"node"`
	At    time.Time `json:"at,omitzero"` // when the controller last received a report from the node
	Used  Use       `json:"used"`
	Total Use       `json:"total"` // the node's size
}

// WorkloadUsageIn selects the workloads of a module, of a node, or both. The call requires the permission on Module if
// it is set, and otherwise on Node. With neither, it selects the workloads of all modules and nodes that the caller may read.
type WorkloadUsageIn struct {
	Module string `json:"module,omitempty"` // only this module's workloads
	Node   string `json:"node,omitempty"`   // only the workloads on this node
}

// WorkloadUsageOut lists the workloads on reachable nodes, by module, node and resource.
type WorkloadUsageOut struct {
	Workloads []WorkloadUsage `json:"workloads"`
}

// WorkloadUsage is the current resource use of a container or service. Used is empty unless it is running.
type WorkloadUsage struct {
	Module   string `json:"module"`
	Node     string `json:"node"`
	Resource string `json:"resource"` // ID within the module
	Type     string `json:"type"`     // container or service
	Phase    string `json:"phase"`    // as the host reports it, such as running or failing
	Restarts int    `json:"restarts,omitempty"`
	Used     Use    `json:"used"`
	Limit    Use    `json:"limit"` // a nil field is unlimited
}

// The values of [UsageHistoryIn.Range].
const (
	RangeHour = "hour" // up to 60 points, one per minute
	RangeDay  = "day"  // up to 96 points, one per 15 minutes
)

// UsageHistoryIn selects a node's recent resource use.
type UsageHistoryIn struct {
	Node  string `json:"node"`
	Range string `json:"range,omitempty"` // hour (the default) or day
}

// UsageHistoryOut lists a node's average resource use for each step from From to To, oldest first. A step in which the
// node did not report has no point, so a chart should show a gap.
type UsageHistoryOut struct {
	Node        string       `json:"node"`
	From        time.Time    `json:"from"`        // start of the range
	To          time.Time    `json:"to"`          // end of the range
	StepSeconds int          `json:"stepSeconds"` // length of each step
	Total       Use          `json:"total"`       // the node's current size
	Points      []UsagePoint `json:"points"`
}

// UsagePoint is the average use during the step that starts at At.
type UsagePoint struct {
	At   time.Time `json:"at"` // start of the step
	Used Use       `json:"used"`
}

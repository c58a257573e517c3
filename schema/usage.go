package schema

// InventoryUsage is the key in [Report.Inventory] for the machine's [Usage]. Older hosts omit it.
const InventoryUsage = "usage"

// Usage is the measured resource use of a machine, in the units of [Capacity]. A nil field was not measured.
type Usage struct {
	CPU       *int64 `json:"cpu,omitempty"`       // average since the previous sample
	CPUMinute *int64 `json:"cpuMinute,omitempty"` // average over about a minute
	Memory    *int64 `json:"memory,omitempty"`    // without file cache that the kernel can reclaim
	Disk      *int64 `json:"disk,omitempty"`      // includes the blocks that the file system reserves for root
	// Workloads holds the running containers and services, by resource ID.
	Workloads map[string]WorkloadUsage `json:"workloads,omitempty"`
}

// WorkloadUsage is the measured resource use of a container or service, and its limits.
type WorkloadUsage struct {
	CPU         *int64 `json:"cpu,omitempty"`
	Memory      *int64 `json:"memory,omitempty"`
	CPULimit    int64  `json:"cpuLimit,omitempty"` // zero means unlimited
	MemoryLimit int64  `json:"memoryLimit,omitempty"`
}

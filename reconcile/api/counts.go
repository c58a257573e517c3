package api

// ContainerCounts holds an operator's decisions about how often a module's containers run on each of its nodes.
type ContainerCounts struct {
	// Copies is keyed by container. A container without an entry runs as its manifest declares.
	Copies map[string]int `json:"copies,omitempty"`
	// Sharing lists the containers whose copies may share writable volumes.
	Sharing []string `json:"sharing,omitempty"`
}

// Process is a long-running container with its copies.
type Process struct {
	Name   string `json:"name"`             // the container's ID within its module
	Count  int    `json:"count"`            // copies on each of the module's nodes
	Routed bool   `json:"routed,omitempty"` // the ingress sends it requests
}

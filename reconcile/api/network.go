package api

var (
	// NetworkShow returns the address range of the private network.
	NetworkShow = Call[None, Network]{"network", "show", "mesh:nodes:read", Query}
	// NetworkSet changes the address range of the private network. Nodes use it from their next push.
	NetworkSet = Call[Network, Network]{"network", "set", "mesh:network:set", Mutation}
)

// Network describes the mesh's private network.
type Network struct {
	Range string `json:"range"` // IPv4 network from which nodes get their private addresses, such as 10.200.0.0/16
}

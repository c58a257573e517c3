package api

var (
	// NetworkAccessShow returns the machines that may reach the internal ports, and the ports of each node.
	NetworkAccessShow = Call[None, NetworkAccess]{"network", "access", "mesh:nodes:read", Query}
	// NetworkAccessSet changes which machines may reach the internal ports. Hosts apply it without a push.
	NetworkAccessSet = Call[NetworkAccessIn, NetworkAccess]{"network", "setAccess", "mesh:network:set", Mutation}
	// NodeAdmit lets a node reach the internal ports from the address of the request. It is authenticated by the node's signature.
	NodeAdmit = Call[NodeAdmitIn, NodeAdmitOut]{"nodes", "admit", "mesh:nodes:join", Mutation}
)

// NetworkAccessIn changes the access to the internal ports. An omitted field changes nothing.
type NetworkAccessIn struct {
	Closed   *bool    `json:"closed,omitempty"`   // only nodes and allowed addresses may connect
	Force    bool     `json:"force,omitempty"`    // close the ports although that may disconnect a node
	Allow    []string `json:"allow,omitempty"`    // IP addresses or networks to add to the list
	Disallow []string `json:"disallow,omitempty"` // entries to remove from the list
}

// NetworkAccess describes the access to the ports of the database, broker, registry, git server and providers.
type NetworkAccess struct {
	Closed  bool         `json:"closed"`  // only nodes and allowed addresses may connect
	Allowed []string     `json:"allowed"` // IP addresses and networks that operators have listed
	Nodes   []NodeAccess `json:"nodes"`
}

// NodeAccess describes one node's part in a [NetworkAccess].
type NodeAccess struct {
	Node    string   `json:"node"`
	Sources []string `json:"sources"`           // addresses from which it is admitted
	Ports   []int    `json:"ports"`             // its internal TCP ports
	Pending bool     `json:"pending,omitempty"` // its host has not confirmed the current rules
	Problem string   `json:"problem,omitempty"` // why its host cannot apply them
}

// NodeAdmitIn is a host's request to be admitted.
type NodeAdmitIn struct {
	Node   string `json:"node"`             // name of the node
	Source string `json:"source,omitempty"` // the address in the previous response
	Proof  []byte `json:"proof"`            // signature of the mesh's name, Node and Source, by the node's identity
}

// NodeAdmitOut is the response to a [NodeAdmitIn].
type NodeAdmitOut struct {
	Source   string `json:"source"`   // address from which the request came
	Admitted bool   `json:"admitted"` // if false, the host must repeat the request with Source
}

package api

// The methods that open streams to nodes. A request must carry the header "Upgrade: mesh-tunnel/1", and a successful
// response is 101 Switching Protocols; see package internal/protocol/stream.
var (
	// TunnelExec opens a stream to a program in a container, for `mesh exec`.
	TunnelExec = Call[TunnelExecIn, None]{"tunnels", "exec", "mesh:resources:exec", Mutation}
	// TunnelForward opens a stream to ports of a container or service, for `mesh port-forward`.
	TunnelForward = Call[TunnelForwardIn, None]{"tunnels", "forward", "mesh:resources:forward", Mutation}
)

// TunnelExecIn opens a stream to a program in one container. The request must upgrade its connection to mesh-tunnel/1.
type TunnelExecIn struct {
	Target
	Command  []string `json:"command"`            // the program and its arguments
	Terminal string   `json:"terminal,omitempty"` // allocates a terminal, with this value of TERM
	Seconds  int      `json:"seconds,omitempty"`  // timeout of the program; the default is none
}

// TunnelForwardIn opens a stream to TCP ports of one container or service. The request must upgrade its connection to
// mesh-tunnel/1.
type TunnelForwardIn struct {
	Target
	Ports []int `json:"ports"` // at most 64
}

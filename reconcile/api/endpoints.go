package api

import "github.com/mesh-control/mesh/schema"

var (
	// EndpointsShow returns the addresses between which hosts, builders and the CLI fail over.
	EndpointsShow = Call[None, Endpoints]{"endpoints", "show", "mesh:endpoints:read", Query}
	// EndpointsSet changes the addresses between which hosts, builders and the CLI fail over. It does not push.
	EndpointsSet = Call[EndpointsSetIn, Endpoints]{"endpoints", "set", "mesh:endpoints:write", Mutation}
)

// HeaderControllers is the response header that lists [Endpoints.Controllers], separated by spaces.
const HeaderControllers = "Mesh-Controllers"

// Endpoints lists the servers of the control plane. All fields are empty in a mesh on one machine.
type Endpoints struct {
	Controllers []string      `json:"controllers"` // host:port of every controller
	Registries  []string      `json:"registries"`  // nodes whose registries share their storage; "foundation" is the installer's
	Broker      schema.Broker `json:"broker"`      // if empty, machines use the broker that they were given when they joined
}

// EndpointsSetIn replaces the fields of [Endpoints] that are present. Changing Broker reissues the builders' broker
// credentials, so builders are disconnected until their nodes are pushed.
type EndpointsSetIn struct {
	Controllers *[]string      `json:"controllers,omitempty"` // host:port of every controller
	Registries  *[]string      `json:"registries,omitempty"`  // nodes whose registries share their storage, or "foundation"
	Broker      *schema.Broker `json:"broker,omitempty"`      // its addresses must include the one that the controller uses
}

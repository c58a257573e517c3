package api

import "github.com/mesh-control/mesh/schema"

var (
	// ControlPlaneAdd assigns a controller, catalogue, builder and registry to nodes, and gives them their secrets,
	// including the mesh's signing keys. It does not push.
	ControlPlaneAdd = Call[ControlPlaneIn, ControlPlane]{"controlPlane", "add", "mesh:control-plane:write", Mutation}
	// ControlPlaneRemove unassigns the controller, catalogue, builder and registry from nodes. It does not push.
	ControlPlaneRemove = Call[ControlPlaneIn, ControlPlane]{"controlPlane", "remove", "mesh:control-plane:write", Mutation}
	// ControlPlaneConfigure changes the addresses or passwords of the external servers. It does not push.
	ControlPlaneConfigure = Call[ControlPlaneConfigureIn, ControlPlane]{"controlPlane", "configure", "mesh:control-plane:write", Mutation}
	// ControlPlaneList lists the nodes that run a controller.
	ControlPlaneList = Call[None, ControlPlane]{"controlPlane", "list", "mesh:nodes:read", Query}
)

// ControlPlaneIn names the nodes to add to the control plane, or to remove from it.
type ControlPlaneIn struct {
	Nodes []string `json:"nodes"`
}

// ControlPlaneConfigureIn replaces the credentials that are present. They must lead to the same data.
type ControlPlaneConfigureIn struct {
	Database    schema.Credential `json:"database,omitzero"`    // the PostgreSQL cluster
	Broker      schema.Credential `json:"broker,omitzero"`      // addresses and CA, without a login
	BrokerAdmin schema.Credential `json:"brokerAdmin,omitzero"` // the broker's management API
	S3          schema.Credential `json:"s3,omitzero"`          // the registries' bucket, whose address cannot change
}

// ControlPlane lists the nodes to which the controller is assigned.
type ControlPlane struct {
	Members []ControlPlaneMember `json:"members"`
}

// ControlPlaneMember is a node of the control plane.
type ControlPlaneMember struct {
	Node    string   `json:"node"`
	Address string   `json:"address"` // host:port of its controller
	Modules []string `json:"modules"` // the control plane's modules that are assigned to it
}

package api

import (
	"time"

	"github.com/mesh-control/mesh/schema"
)

// API methods for managing volumes and for moving stateful modules between nodes. Moving a module does not
// move its data.
var (
	// VolumeList lists the modules' volumes.
	VolumeList = Call[VolumeListIn, VolumeListOut]{"volumes", "list", "mesh:volumes:read", Query}
	// VolumeRemove asks a host to delete a volume permanently. See also [VolumeRemoveWithBackup].
	VolumeRemove = Call[VolumeRemoveIn, CommandsOut]{"volumes", "remove", "mesh:volumes:remove", Mutation}
	// VolumeCreate asks hosts to create an empty volume, so that a release may start on it and leave another behind.
	VolumeCreate = Call[VolumeCreateIn, CommandsOut]{"volumes", "create", "mesh:volumes:write", Mutation}
	// VolumeRename asks hosts to give a volume another name. The old name keeps working.
	VolumeRename = Call[VolumeRenameIn, CommandsOut]{"volumes", "rename", "mesh:volumes:write", Mutation}

	// NodeDrainPreview returns what draining a node would move, without changing anything.
	NodeDrainPreview = Call[NodeDrainIn, DrainPlan]{"nodes", "drainPreview", "mesh:nodes:read", Query}
	// NodeAbandon removes a node like [NodeForget], and also lets its stateful modules start on other nodes
	// without their data.
	NodeAbandon = Call[NodeRef, None]{"nodes", "abandon", "mesh:nodes:forget", Mutation}
)

// VolumeListIn filters volumes. An empty field matches all.
type VolumeListIn struct {
	Module string `json:"module,omitempty"` // only this module's volumes
	Node   string `json:"node,omitempty"`   // only the volumes on this node
}

// VolumeListOut lists volumes, sorted by module, name and node.
type VolumeListOut struct {
	Volumes []Volume `json:"volumes"`
	// Unknown lists the nodes whose host does not report volumes.
	Unknown []string `json:"unknown,omitempty"`
}

// Volume is a volume as its node last reported it.
type Volume struct {
	schema.Volume
	Node     string    `json:"node"`
	Reported time.Time `json:"reported"` // time of the node's report
	// Superseded is when a restore or move took the module's files to another node. It is zero for other volumes.
	Superseded time.Time `json:"superseded,omitzero"`
	// LaterUse tells whether a superseded volume has been in use since: "none", "before-restore", "possible" or "unknown".
	LaterUse LaterUse `json:"laterUse,omitempty"`
}

// VolumeRemoveIn names a volume to delete.
type VolumeRemoveIn struct {
	Module string `json:"module"`
	Name   string `json:"name"` // name of the volume within its module
	Node   string `json:"node"`
	Within int    `json:"within,omitempty"` // seconds within which the host must start the deletion; see [Target.Within]
	// DryRun only checks the request.
	DryRun bool `json:"dryRun,omitzero"`
}

// VolumeCreateIn names a volume to create.
type VolumeCreateIn struct {
	Module string `json:"module"`
	Name   string `json:"name"`           // as in a mount, or CONTAINER:/PATH for an image's VOLUME
	Node   string `json:"node,omitempty"` // by default, every node that has a volume of the module
}

// VolumeRenameIn names a volume and its new name.
type VolumeRenameIn struct {
	Module string `json:"module"`
	Name   string `json:"name"`           // name of the volume within its module
	To     string `json:"to"`             // as in a mount, or CONTAINER:/PATH for an image's VOLUME
	Node   string `json:"node,omitempty"` // by default, every node that has the volume
}

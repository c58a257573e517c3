// Package ownmodules describes the modules that come with Mesh.
package ownmodules

import "slices"

// Trait is a property of such a module.
type Trait uint8

const (
	// Core modules are part of Mesh. Providers such as postgres are not, because a user's module may have that name.
	Core Trait = 1 << iota
	// ControlPlane modules run on each controller's node.
	ControlPlane
	// Essential modules are needed to undo their own stop or removal.
	Essential
	// DataServer modules store the data of other modules, or of Mesh.
	DataServer
	// InternalPorts marks the modules whose published ports are only for nodes.
	InternalPorts
	// InMeshBackup modules store only what the mesh's own backup contains, or what can be rebuilt.
	InMeshBackup
	// serverImage modules run one of the release's server images.
	serverImage
)

type row struct {
	name   string
	traits Trait
}

// table has the control plane and the servers in the order in which they are upgraded.
var table = []row{
	{"controller", Core | ControlPlane | Essential | InMeshBackup},
	{"catalogue", Core | ControlPlane | Essential | InMeshBackup},
	{"builder", Core | ControlPlane | InMeshBackup},
	{"registry", Core | ControlPlane | InternalPorts | InMeshBackup},
	{"postgres", DataServer | InternalPorts | serverImage},
	{"mesh-mysql", DataServer | InternalPorts | serverImage},
	{"mesh-redis", DataServer | InternalPorts | serverImage},
	{"postgres-cluster", Core | DataServer | InternalPorts | serverImage},
	{"broker", Core | DataServer | InternalPorts | InMeshBackup | serverImage},
	{"foundation", DataServer},
	{"postgres-cluster-proxy", Core | InternalPorts},
	{"host", Core},
	{"ingress", Core},
	{"networking", Core},
	{"resolver", Core},
	{"wireguard", Core},
}

// Includes reports whether a module has the trait.
func (t Trait) Includes(module string) bool {
	return slices.ContainsFunc(table, func(r row) bool { return r.name == module && r.traits&t != 0 })
}

// Modules lists the modules that have the trait.
func (t Trait) Modules() []string {
	var names []string
	for _, r := range table {
		if r.traits&t != 0 {
			names = append(names, r.name)
		}
	}
	return slices.Clip(names)
}

// Has reports whether a module is part of Mesh.
func Has(module string) bool { return Core.Includes(module) }

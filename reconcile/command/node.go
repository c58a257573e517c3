package command

import "time"

// Prune removes downloaded images and archives that the node's declarations no longer use.
var Prune = Kind{Name: "node.prune", Lane: LaneProvision, RetrySafe: true, Destructive: true, Timeout: 15 * time.Minute, Payload: NodeIn{}}

// PruneModuleWindow is the time from a module's removal until its [PruneModule] order expires.
const PruneModuleWindow = time.Hour

// PruneModule is like [Prune], but does not keep what the previous declaration has of a module that was removed.
var PruneModule = Kind{Name: "module.prune", Lane: LaneProvision, RetrySafe: true, Destructive: true, Timeout: 15 * time.Minute, Payload: ModuleIn{}}

// ModuleIn names a module that has been removed.
type ModuleIn struct {
	Module string `json:"module"`
}

// Collect creates a support bundle.
var Collect = Kind{Name: "node.collect", Lane: LaneBulk, RetrySafe: true, AnyProtocol: true, Timeout: 5 * time.Minute, Payload: NodeIn{}}

// ReadDeclaration returns the node's last signed declaration, which a recovered mesh may lack.
var ReadDeclaration = Kind{Name: "node.declaration", Lane: LaneBulk, RetrySafe: true, Timeout: time.Minute, Payload: NodeIn{}}

// NodeIn is the empty payload of commands that apply to the whole node.
type NodeIn struct{}

// PruneOut lists the items that a [Prune] command removed.
type PruneOut struct {
	Images     []string `json:"images"`   // references of the removed container images
	Versions   []string `json:"versions"` // removed directories, each of which held an old version of an unpacked archive
	Networks   []string `json:"networks,omitempty"`
	Freed      int64    `json:"freed"`                // approximate disk space freed, in bytes
	BuildCache int64    `json:"buildCache,omitempty"` // bytes of build cache deleted, in addition to Freed
}

// CollectOut is a support bundle, a tar.gz without secrets.
type CollectOut struct {
	Bundle []byte `json:"bundle"`
}

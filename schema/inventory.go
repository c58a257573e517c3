package schema

// InventoryVolumes is the key in a report's inventory that lists the node's volumes, each a [Volume].
// It is absent while the host cannot list them.
const InventoryVolumes = "volumes"

// Volume is a module's volume on a node.
type Volume struct {
	Module string `json:"module"`
	// Name is unique within the module. It is the "volume" of a container's mount, or a name that the host
	// generated for a Dockerfile VOLUME.
	Name string `json:"name"`
	// Resource and Target are set only for a volume created by a Dockerfile VOLUME instruction. Resource is
	// the container's ID in the declaration, "<module>/<id>". Target is the mount path in the container.
	Resource string `json:"resource,omitempty"`
	Target   string `json:"target,omitempty"`
	// Path is the directory on the node that contains the data.
	Path string `json:"path,omitempty"`
	// InUse reports whether a container, running or not, mounts the volume.
	InUse bool `json:"inUse,omitempty"`
}

// InventoryReleases is the key in a report's inventory that maps each module to the digest of the manifest
// that the host last applied completely. After a rollback, that is the manifest that was restored.
const InventoryReleases = "releases"

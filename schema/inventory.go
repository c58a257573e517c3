package schema

// InventoryVolumes is the key in a report's inventory that lists the node's volumes, each a [Volume].
// It is absent while the host cannot list them.
const InventoryVolumes = "volumes"

// Volume is a module's volume on a node.
type Volume struct {
	Module string `json:"module"`
	// Name is unique within the module: the name in a mount, or one that the host chose for an image's VOLUME.
	Name string `json:"name"`
	// Resource and Target are set for an image's VOLUME only: the container's id in the declaration,
	// "<module>/<id>", and the path in the container.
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

package schema

// CapabilityApplications is reported by a host that supports the fields of [Resource.NewFields].
const CapabilityApplications = "applications"

// EnvFileCompose is the env-file-format with Compose's quotes, comments and interpolation.
const EnvFileCompose = "compose"

// MaxContainerFile is the size limit, in bytes, of the Source of a [ContainerFile].
const MaxContainerFile = 512 << 10

// ContainerFile is a file that is part of a container's definition, so a change replaces the
// container. A module.json sets Source or Content; the builder replaces Source with Data.
// A file with neither Content nor Data is empty.
type ContainerFile struct {
	Target  string  `json:"target"`
	Source  string  `json:"source,omitempty"`  // relative to the module
	Content *string `json:"content,omitempty"` // references are expanded
	Data    []byte  `json:"data,omitempty"`    // literal bytes
	Mode    string  `json:"mode,omitempty"`
	Owner   string  `json:"owner,omitempty"`
}

// Ulimit is a resource limit of a container's processes; -1 is unlimited.
type Ulimit struct {
	Soft int64 `json:"soft"`
	Hard int64 `json:"hard"`
}

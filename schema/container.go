package schema

// EnvFileCompose is the "env-file-format" value that parses env files as Docker Compose does, with quotes,
// comments and interpolation.
const EnvFileCompose = "compose"

// EnvFileRaw is the [MeshEnvFile.Format] that takes each value literally.
const EnvFileRaw = "raw"

// MaxContainerFile is the size limit, in bytes, of the file that [ContainerFile.Source] names.
const MaxContainerFile = 512 << 10

// ContainerFile is a file that the host puts in a container. Changing the file recreates the container.
//
// A module.json sets either Source or Content. The builder reads the Source file into Data. The host then
// writes Content or Data, or an empty file if both are unset.
type ContainerFile struct {
	Target  string  `json:"target"`
	Source  string  `json:"source,omitempty"`  // path of the file to copy, relative to the module's directory
	Content *string `json:"content,omitempty"` // inline text, in which ${…} references are expanded
	Data    []byte  `json:"data,omitempty"`    // file content, used without expanding ${…} references
	Mode    string  `json:"mode,omitempty"`
	Owner   string  `json:"owner,omitempty"`
}

// Ulimit is a resource limit of a container's processes; -1 is unlimited.
type Ulimit struct {
	Soft int64 `json:"soft"`
	Hard int64 `json:"hard"`
}

package api

// The methods for the files that mesh launch generates, and that the mesh keeps because no repository has them.
var (
	// RepositoryGenerate replaces the files that are added to each commit of a watched repository without a module.json.
	RepositoryGenerate = Call[GeneratedFiles, None]{"repositories", "generate", "mesh:snapshots:write", Mutation}
	// RepositoryGenerated returns a repository's generated files, or the module.json of a snapshot.
	RepositoryGenerated = Call[RepositoryRef, GeneratedFiles]{"repositories", "generated", "mesh:repositories:read", Query}
	// ImageInspect returns the ports and volumes that an imported or external image declares.
	ImageInspect = Call[ImageRef, ImageSettings]{"registries", "inspect", "mesh:snapshots:write", Query}
)

// GeneratedFiles holds files for the root of a repository.
type GeneratedFiles struct {
	URL   string            `json:"url"`   // of a watched repository
	Files map[string]string `json:"files"` // contents by name; a module.json and up to seven others, of 256 KiB together
}

// ImageSettings is the part of an image's configuration that a module needs.
type ImageSettings struct {
	Ports   []string `json:"ports"`   // exposed, such as 80/tcp
	Volumes []string `json:"volumes"` // paths in the container
}

package launch

import (
	"github.com/mesh-control/mesh/internal/project"
	"github.com/mesh-control/mesh/schema"
)

// Options holds what the operator has specified. At most one of Target and Image is set.
type Options struct {
	schema.LaunchOptions
	Target string // a git URL, a directory or a Compose file's path
	Image  string

	Ref        string                       // of a git URL
	Credential *schema.RepositoryCredential // of a git URL; the mesh stores it

	Replicas int      // 0 for one, or as many as the module has
	Grants   []string // the access to the node that the operator allows
	EnvFile  string   // has the Variables, which otherwise come from a directory's .env
	// AllowBuildArg reports whether one of Variables may be written to module.json, as a build argument. nil allows none.
	AllowBuildArg func(name string) bool
}

// Check validates the options without reading the project.
func (o Options) Check() error {
	switch {
	case o.Image != "" && o.Target+o.App != "":
		return usageError("give either --image or a project")
	case o.Ref != "" && !IsGitURL(o.Target):
		return usageError("--ref needs a git URL")
	case o.Replicas < 0:
		return usageError("--replicas %d: launch at least one", o.Replicas)
	}
	return project.CheckOptions(o.LaunchOptions)
}

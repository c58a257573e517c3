package scaffold

import (
	"io"

	"github.com/mesh-control/mesh/schema"
)

// Builder reports how the builder sees one project. The caller supplies it, so that this package does not link the
// builder.
type Builder interface {
	// Files returns the project's files that a commit would contain.
	Files() []File
	// GoPrograms returns the main packages among those files, sorted, as "." or "./cmd/x".
	GoPrograms() []string
	// ExposedPorts returns the ports that a Dockerfile's last stage exposes, such as "80/tcp".
	ExposedPorts(dockerfile []byte) ([]string, error)
	// Storage returns the paths and the user that a Dockerfile's last stage sets.
	Storage(dockerfile []byte) (Storage, error)
	// Check returns the first problem in building the project as module. An error means that it could not check.
	Check(module *schema.Module) (Problem, error)
}

// File is a file or symbolic link of a project.
type File struct {
	Name   string                        // slash-separated, and relative to the project's directory
	Target string                        // of a link
	Open   func() (io.ReadCloser, error) // nil for a link
}

// Storage describes where an image keeps its files.
type Storage struct {
	Volumes      []string
	Destinations []string // of COPY and ADD
	WorkingDir   string   // empty if the base image decides
	User         string
}

// Problem is a reason why a drafted module does not build. It is zero if there is none.
type Problem struct {
	Found      bool
	NeedsCopy  bool // a Dockerfile copies a file that the project lacks
	NeedsCGO   bool
	NeedsInput bool   // a dependency is not among the module's files
	InputPath  string // that dependency's path, relative to the source root; empty if unknown
}

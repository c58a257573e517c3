package project

import (
	"context"

	"github.com/mesh-control/mesh/internal/project/composefile"
	"github.com/mesh-control/mesh/internal/project/scaffold"
	"github.com/mesh-control/mesh/schema"
)

// Rules gives this package the builder's view of a directory.
type Rules interface {
	// Scaffold returns the files and checks from which a module for dir is drafted.
	Scaffold(ctx context.Context, dir string) (scaffold.Builder, error)
	// Source returns the files that a build of the module in dir would get.
	Source(ctx context.Context, dir string, module *schema.Module) (Source, error)
}

// Toolchains describes the builder of the mesh on which a project is launched.
type Toolchains interface {
	// OwnVersion returns the version of the toolchain that the builder prefers for a module, or "" if it uses the official images.
	OwnVersion(ctx context.Context, module, language string) (string, error)
}

// Source holds the files of a module's build.
type Source interface {
	// Path returns the module's directory among the files, or "" for their root.
	Path() string
	// Tree returns the files.
	Tree() composefile.Tree
	// Check returns the reasons for which a build would fail.
	Check(module *schema.Module) []Problem
	// Warnings returns the likely mistakes that do not fail a build.
	Warnings(module *schema.Module) []string
}

// Problem is a reason for which a module cannot be built.
type Problem struct {
	Code    string `json:"code"` // the reason code of the failed build
	Message string `json:"message"`
	Remedy  string `json:"-"`
}

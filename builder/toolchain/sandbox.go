package toolchain

import (
	"context"
	"path/filepath"

	"github.com/mesh-control/mesh/builder/archive"
	"github.com/mesh-control/mesh/builder/compile"
)

// Sandbox builds a Dockerfile with BuildKit, and writes the files of its final stage to dir.
type Sandbox func(ctx context.Context, dockerfile []byte, files []archive.Entry, dir string) error

// PlanSandboxed plans a compilation that runs in BuildKit, using the package mirror settings of toolchain t.
func PlanSandboxed(t Toolchain, language string, c Compilation) (*compile.Job, error) {
	at := compile.SandboxPlace()
	switch t := t.(type) {
	case Host:
		at.Proxy, at.Private = t.Proxy, t.Private
	case *Container:
		at.Proxy, at.Private = t.Proxy, t.Private
	}
	options := c.compileOptions()
	options.Sandbox = true
	return compile.PlanWith(language, c.Source, options, at)
}

// Run compiles a job from [PlanSandboxed] in BuildKit, using the given toolchain image.
func (build Sandbox) Run(ctx context.Context, j *compile.Job, language, image string, c Compilation) (compile.Product, error) {
	dockerfile, err := j.Dockerfile(language, image, c.Options.Secrets)
	if err != nil {
		return compile.Product{}, err
	}
	dir := filepath.Join(c.Scratch, "product")
	if err := build(ctx, dockerfile, j.Source, dir); err != nil {
		return compile.Product{}, err
	}
	entries, err := listFiles(dir)
	if err != nil {
		return compile.Product{}, err
	}
	return j.Finish(entries)
}

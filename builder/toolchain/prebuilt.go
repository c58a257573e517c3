package toolchain

import (
	"context"
	"path/filepath"

	"github.com/mesh-control/mesh/builder/archive"
	"github.com/mesh-control/mesh/builder/compile"
	"github.com/mesh-control/mesh/builder/fault"
	"github.com/mesh-control/mesh/internal/install/packaged"
)

// Prebuilt returns a release's programs for one of Mesh's own modules, instead of compiling them. The caller must check that they
// are for the build's source and platform.
type Prebuilt struct {
	Dir    string // the release's directory of programs
	Origin string // names Dir in the log and the provenance
	Module string
}

// Version returns the version of the Go that compiled the programs.
func (p Prebuilt) Version(context.Context) (string, error) {
	index, err := packaged.ReadIndex(p.Dir)
	return index.Toolchain, err
}

// Compile implements [Toolchain].
func (p Prebuilt) Compile(_ context.Context, c Compilation) (compile.Product, error) {
	index, err := packaged.ReadIndex(p.Dir)
	if err != nil {
		return compile.Product{}, err
	}
	program, ok := index.Modules[p.Module].Programs[c.Package]
	if !ok {
		return compile.Product{}, fault.Failed(compile.ReasonCompile, packaged.RemedyDamaged, "%s has no program for package %q", p.Origin, c.Package)
	}
	file, err := program.Unpack(filepath.Join(p.Dir, program.File(p.Module)), c.Scratch)
	if err != nil {
		return compile.Product{}, fault.Failed(compile.ReasonCompile, packaged.RemedyDamaged, "read the prebuilt program: %w", err)
	}
	entry, err := archive.OnDisk(program.Name, file)
	if err != nil {
		return compile.Product{}, err
	}
	entry.Kind = archive.Executable
	origin := p.Origin + "/" + program.File(p.Module)
	c.Log("not compiled: using " + origin)
	// The provenance lists the file where it would list the toolchain's image.
	return compile.Product{Entries: []archive.Entry{entry}, Entrypoint: []string{"/" + program.Name}, Image: origin, ImageDigest: program.Digest}, nil
}

package builder

import (
	"archive/tar"
	"context"
	"errors"
	"io"
	"os"
	"path"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/builder/toolchain"
	"github.com/mesh-control/mesh/internal/install/packaged"
	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/schema"
)

// releaseGoPrefix starts the name of the Go image that the installer imports.
const releaseGoPrefix = registry.LocalHost + "/golang:"

// packagedPrograms looks up the release's programs for one build.
type packagedPrograms struct {
	registry     *registry.Client
	job          schema.Job
	module, tree string
	dir          string // receives the programs
}

// replace returns a toolchain with the programs if compiler would produce the same ones, and otherwise compiler.
func (p packagedPrograms) replace(ctx context.Context, compiler toolchain.Toolchain) (toolchain.Toolchain, error) {
	c, contained := compiler.(*toolchain.Container)
	if !contained || !strings.HasPrefix(c.Image, releaseGoPrefix) || !p.suitJob() {
		return compiler, nil
	}
	imported, err := p.registry.IsCarried(ctx, packaged.Image)
	if err != nil {
		return compiler, err
	}
	if !imported {
		return compiler, nil
	}
	if err := os.MkdirAll(filepath.Join(p.dir, p.module), 0o700); err != nil {
		return compiler, err
	}
	if _, err := p.registry.ReadImageFiles(ctx, packaged.Image, nativePlatform, p.saveFile); err != nil {
		return compiler, err
	}
	index, err := packaged.ReadIndex(p.dir)
	if err != nil {
		return compiler, err
	}
	// With another Go than the control plane's, the module would stay behind.
	if index.Modules[p.module].Tree != p.tree || index.Arch != runtime.GOARCH || index.Toolchain != runtime.Version() {
		return compiler, nil
	}
	return toolchain.Prebuilt{Dir: p.dir, Origin: packaged.Image, Module: p.module}, nil
}

func (p packagedPrograms) suitJob() bool {
	if targets := p.job.Targets; targets != nil && hasForeignPlatform(slices.Concat(targets.Required, targets.Optional)) {
		return false
	}
	// A module that was compiled follows its toolchain's image, until an upgrade replaces its build.
	wantsCompiler := p.job.Verify || p.job.NoCache || len(p.job.Toolchains) > 0
	return !wantsCompiler && slices.Contains(packaged.BuiltAtFirstUse, p.module)
}

// saveFile stores an entry of the image if it is the index or one of the module's programs.
func (p packagedPrograms) saveFile(header *tar.Header, content io.Reader) error {
	name := path.Clean(header.Name)
	if name != packaged.IndexFile && path.Dir(name) != p.module {
		return nil
	}
	file, err := os.Create(filepath.Join(p.dir, name))
	if err != nil {
		return err
	}
	_, err = io.Copy(file, content)
	return errors.Join(err, file.Close())
}

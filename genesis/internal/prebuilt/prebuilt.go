// Package prebuilt stores the compiled programs of Mesh's own modules in a carried directory, so that installing and
// upgrading compile nothing.
//
// Only the compiler's output is stored. The installer runs the ordinary builder with a [toolchain.Prebuilt] that returns it,
// so images, manifests, SBOMs and signatures are created as in any other build, and name the mesh's own source. A later commit
// rebuilds a module as usual, and `mesh build --verify` compiles it and compares the digests.
//
// A module's programs are used only for the source tree that they were compiled from.
package prebuilt

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"runtime"

	"github.com/mesh-control/mesh/builder/clone"
	"github.com/mesh-control/mesh/builder/plan"
	"github.com/mesh-control/mesh/builder/toolchain"
	"github.com/mesh-control/mesh/internal/install/packaged"
	"github.com/mesh-control/mesh/schema"
)

// Toolchains returns a toolchain, by module name, for each module of the repository whose programs are in carriedDir.
// It reads the repository into a temporary directory under tempDir.
func Toolchains(ctx context.Context, carriedDir, repository, tempDir string) (map[string]toolchain.Toolchain, error) {
	dir, err := filepath.Abs(filepath.Join(carriedDir, packaged.Dir))
	if err != nil {
		return nil, err
	}
	stored, err := packaged.ReadIndex(dir)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil, nil
	case err != nil:
		return nil, err
	case stored.Arch != runtime.GOARCH:
		return nil, fmt.Errorf("the programs in %s are for %s, and this machine is %s: install the release for %[3]s", dir, stored.Arch, runtime.GOARCH)
	}
	found := map[string]toolchain.Toolchain{}
	return found, withSource(ctx, repository, tempDir, func(source *clone.Clone) error {
		for name, m := range stored.Modules {
			// The build reports a module that cannot be read.
			if _, tree, err := readModule(source, name); err == nil && tree == m.Tree {
				found[name] = toolchain.Prebuilt{Dir: dir, Origin: "file://" + dir, Module: name}
			}
		}
		return nil
	})
}

// SourceTrees returns the hash of each module's source in the repository, as a manifest records it.
func SourceTrees(ctx context.Context, repository, tempDir string, modules []string) (map[string]string, error) {
	trees := map[string]string{}
	return trees, withSource(ctx, repository, tempDir, func(source *clone.Clone) (err error) {
		for _, name := range modules {
			if _, trees[name], err = readModule(source, name); err != nil {
				return fmt.Errorf("read the module %s in Mesh's source: %w", name, err)
			}
		}
		return nil
	})
}

// withSource calls use with the head of the repository's branch main.
func withSource(ctx context.Context, repository, tempDir string, use func(*clone.Clone) error) error {
	dir, err := os.MkdirTemp(tempDir, "prebuilt-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	source, err := clone.Get(ctx, clone.Request{Repository: repository, Ref: "refs/heads/main", Directory: dir, AllowLocal: true})
	if err != nil {
		return fmt.Errorf("read Mesh's source: %w", err)
	}
	return errors.Join(use(source), source.Close())
}

// readModule returns one of Mesh's own modules and the hash of its source.
func readModule(source *clone.Clone, name string) (m plan.Module, tree string, err error) {
	m = plan.Module{Files: source, Path: path.Join("modules", name)}
	file := path.Join(m.Path, "module.json")
	text, err := source.Read(file)
	if err != nil {
		return m, "", err
	}
	if m.Module, err = schema.ParseModule(file, text); err != nil {
		return m, "", err
	}
	tree, err = source.SourceHash(m.Path, m.Inputs)
	return m, tree, err
}

package prebuilt

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/klauspost/compress/zstd"

	"github.com/mesh-control/mesh/builder/clone"
	"github.com/mesh-control/mesh/builder/compile"
	"github.com/mesh-control/mesh/builder/plan"
	"github.com/mesh-control/mesh/builder/toolchain"
	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/install/packaged"
	"github.com/mesh-control/mesh/schema"
)

// Writer compiles the programs that [Toolchains] later returns.
type Writer struct {
	CarriedDir string
	Arch       string // such as arm64
	Compiler   toolchain.Toolchain
	Out        io.Writer // receives progress and the compiler's output
}

// Write replaces the carried directory's programs with those of the named modules of the repository.
func (w Writer) Write(ctx context.Context, repository string, modules []string) error {
	version, err := w.Compiler.Version(ctx)
	if err != nil {
		return err
	}
	dir := filepath.Join(w.CarriedDir, packaged.Dir)
	if err := errors.Join(os.RemoveAll(dir), os.MkdirAll(dir, 0o755)); err != nil {
		return err
	}
	stored := packaged.Index{Arch: w.Arch, Toolchain: version, Modules: map[string]packaged.Module{}}
	err = withSource(ctx, repository, "", func(source *clone.Clone) (err error) {
		for _, name := range modules {
			if stored.Modules[name], err = w.writeModule(ctx, source, name, dir); err != nil {
				return fmt.Errorf("compile module %s: %w", name, err)
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	return files.WriteJSON(filepath.Join(dir, packaged.IndexFile), stored)
}

func (w Writer) writeModule(ctx context.Context, source *clone.Clone, name, dir string) (packaged.Module, error) {
	m, tree, err := readModule(source, name)
	if err != nil {
		return packaged.Module{}, err
	}
	steps, err := m.Steps()
	if err != nil {
		return packaged.Module{}, err
	}
	programs := map[string]packaged.Program{}
	for _, s := range steps {
		if s.Language != compile.Go {
			continue
		}
		if _, taken := programs[s.Artifact.Package]; taken {
			return packaged.Module{}, fmt.Errorf("two bundles have the package %q", s.Artifact.Package)
		}
		fmt.Fprintf(w.Out, "  %s/%s\n", name, s.Name)
		if programs[s.Artifact.Package], err = w.writeProgram(ctx, m, s, dir); err != nil {
			return packaged.Module{}, fmt.Errorf("artifact %s: %w", s.Name, err)
		}
	}
	return packaged.Module{Tree: tree, Programs: programs}, nil
}

func (w Writer) writeProgram(ctx context.Context, m plan.Module, s plan.Step, dir string) (packaged.Program, error) {
	s.Arch = w.Arch
	bundle, err := m.Bundle(s)
	if err != nil {
		return packaged.Program{}, err
	}
	scratch, err := os.MkdirTemp("", "prebuilt-")
	if err != nil {
		return packaged.Program{}, err
	}
	defer os.RemoveAll(scratch)
	product, err := w.Compiler.Compile(ctx, toolchain.Compilation{
		Source: bundle.Source, Package: s.Artifact.Package, Options: bundle.Options, Scratch: scratch,
		Log: func(line string) { fmt.Fprintln(w.Out, "   ", line) },
	})
	if err != nil {
		return packaged.Program{}, err
	}
	if len(product.Entries) != 1 {
		return packaged.Program{}, fmt.Errorf("the bundle has %d files; only a single program can be stored", len(product.Entries))
	}
	p := packaged.Program{Name: product.Entries[0].Name}
	file := filepath.Join(dir, p.File(m.Name))
	if files.Exists(file) {
		return packaged.Program{}, fmt.Errorf("two bundles have a program named %s", p.Name)
	}
	content, err := product.Entries[0].Open()
	if err != nil {
		return packaged.Program{}, err
	}
	defer content.Close()
	text, err := io.ReadAll(content)
	if err != nil {
		return packaged.Program{}, err
	}
	encoder, err := zstd.NewWriter(nil)
	if err != nil {
		return packaged.Program{}, err
	}
	p.Digest = schema.Digest(text)
	return p, errors.Join(os.MkdirAll(filepath.Dir(file), 0o755), os.WriteFile(file, encoder.EncodeAll(text, nil), 0o644))
}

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
	"github.com/mesh-control/mesh/genesis/internal/fsutil"
	"github.com/mesh-control/mesh/internal/files"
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
	dir := filepath.Join(w.CarriedDir, programsDir)
	if err := errors.Join(os.RemoveAll(dir), os.MkdirAll(dir, 0o755)); err != nil {
		return err
	}
	stored := index{Arch: w.Arch, Toolchain: version, Modules: map[string]module{}}
	err = withSource(ctx, repository, "", func(source *clone.Clone) (err error) {
		for _, name := range modules {
			if stored.Modules[name], err = w.writeModule(ctx, source, name, filepath.Join(dir, name)); err != nil {
				return fmt.Errorf("compile module %s: %w", name, err)
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	return files.WriteJSON(filepath.Join(dir, indexFile), stored)
}

func (w Writer) writeModule(ctx context.Context, source *clone.Clone, name, dir string) (module, error) {
	m, tree, err := readModule(source, name)
	if err != nil {
		return module{}, err
	}
	steps, err := m.Steps()
	if err != nil {
		return module{}, err
	}
	programs := map[string]program{}
	for _, s := range steps {
		if s.Language != compile.Go {
			continue
		}
		if _, taken := programs[s.Artifact.Package]; taken {
			return module{}, fmt.Errorf("two bundles have the package %q", s.Artifact.Package)
		}
		fmt.Fprintf(w.Out, "  %s/%s\n", name, s.Name)
		if programs[s.Artifact.Package], err = w.writeProgram(ctx, m, s, dir); err != nil {
			return module{}, fmt.Errorf("artifact %s: %w", s.Name, err)
		}
	}
	return module{Tree: tree, Programs: programs}, nil
}

func (w Writer) writeProgram(ctx context.Context, m plan.Module, s plan.Step, dir string) (program, error) {
	s.Arch = w.Arch
	bundle, err := m.Bundle(s)
	if err != nil {
		return program{}, err
	}
	scratch, err := os.MkdirTemp("", "prebuilt-")
	if err != nil {
		return program{}, err
	}
	defer os.RemoveAll(scratch)
	product, err := w.Compiler.Compile(ctx, toolchain.Compilation{
		Source: bundle.Source, Package: s.Artifact.Package, Options: bundle.Options, Scratch: scratch,
		Log: func(line string) { fmt.Fprintln(w.Out, "   ", line) },
	})
	if err != nil {
		return program{}, err
	}
	if len(product.Entries) != 1 {
		return program{}, fmt.Errorf("the bundle has %d files; only a single program can be stored", len(product.Entries))
	}
	p := program{Name: product.Entries[0].Name}
	file := filepath.Join(dir, p.Name+programSuffix)
	if fsutil.Exists(file) {
		return program{}, fmt.Errorf("two bundles have a program named %s", p.Name)
	}
	content, err := product.Entries[0].Open()
	if err != nil {
		return program{}, err
	}
	defer content.Close()
	text, err := io.ReadAll(content)
	if err != nil {
		return program{}, err
	}
	encoder, err := zstd.NewWriter(nil)
	if err != nil {
		return program{}, err
	}
	p.Digest = schema.Digest(text)
	return p, errors.Join(os.MkdirAll(dir, 0o755), os.WriteFile(file, encoder.EncodeAll(text, nil), 0o644))
}

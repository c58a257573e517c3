// Package prebuilt stores the compiled programs of Mesh's own modules in a carried directory, so that installing and
// upgrading compile nothing.
//
// Only the compiler's output is stored. The installer runs the ordinary builder with a [toolchain.Toolchain] that returns it,
// so images, manifests, SBOMs and signatures are created as in any other build, and name the mesh's own source. A later commit
// rebuilds a module as usual, and `mesh build --verify` compiles it and compares the digests.
//
// A module's programs are used only for the source tree that they were compiled from.
package prebuilt

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"runtime"

	"github.com/klauspost/compress/zstd"

	"github.com/mesh-control/mesh/builder/archive"
	"github.com/mesh-control/mesh/builder/clone"
	"github.com/mesh-control/mesh/builder/compile"
	"github.com/mesh-control/mesh/builder/fault"
	"github.com/mesh-control/mesh/builder/plan"
	"github.com/mesh-control/mesh/builder/toolchain"
	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/schema"
)

// A carried directory has programsDir/indexFile, and each program as programsDir/MODULE/NAME.zst.
const (
	programsDir   = "programs"
	indexFile     = "index.json"
	programSuffix = ".zst"
)

type index struct {
	Arch      string            `json:"arch"`
	Toolchain string            `json:"toolchain"` // such as go1.26.8
	Modules   map[string]module `json:"modules"`
}

type module struct {
	Tree     string             `json:"tree"`     // the source's hash, as in [schema.Source]
	Programs map[string]program `json:"programs"` // by the bundle's "package"
}

type program struct {
	Name   string `json:"name"`
	Digest string `json:"digest"` // before compression
}

// Toolchains returns a toolchain, by module name, for each module of the repository whose programs are in carriedDir.
// It reads the repository into a temporary directory under tempDir.
func Toolchains(ctx context.Context, carriedDir, repository, tempDir string) (map[string]toolchain.Toolchain, error) {
	dir := filepath.Join(carriedDir, programsDir)
	var stored index
	switch err := files.ReadJSON(filepath.Join(dir, indexFile), &stored); {
	case errors.Is(err, fs.ErrNotExist):
		return nil, nil
	case err != nil:
		return nil, fmt.Errorf("read the index of the prebuilt programs: %w; %s", err, remedyDamaged)
	case stored.Arch != runtime.GOARCH:
		return nil, fmt.Errorf("the programs in %s are for %s, and this machine is %s: install the release for %[3]s", dir, stored.Arch, runtime.GOARCH)
	}
	found := map[string]toolchain.Toolchain{}
	return found, withSource(ctx, repository, tempDir, func(source *clone.Clone) error {
		for name, m := range stored.Modules {
			// The build reports a module that cannot be read.
			if _, tree, err := readModule(source, name); err == nil && tree == m.Tree {
				found[name] = storedOutput{dir: filepath.Join(dir, name), version: stored.Toolchain, programs: m.Programs}
			}
		}
		return nil
	})
}

const remedyDamaged = "install the package again, or copy the carried directory again"

// storedOutput is a [toolchain.Toolchain] that returns the programs of one module instead of compiling them.
type storedOutput struct {
	dir, version string
	programs     map[string]program
}

func (s storedOutput) Version(context.Context) (string, error) { return s.version, nil }

func (s storedOutput) Compile(_ context.Context, c toolchain.Compilation) (compile.Product, error) {
	p, ok := s.programs[c.Package]
	if !ok {
		return compile.Product{}, fault.Failed(compile.ReasonCompile, remedyDamaged, "%s has no program for package %q", s.dir, c.Package)
	}
	file, err := filepath.Abs(filepath.Join(s.dir, p.Name+programSuffix))
	if err != nil {
		return compile.Product{}, err
	}
	entry, err := p.unpack(file, c.Scratch)
	if err != nil {
		return compile.Product{}, fault.Failed(compile.ReasonCompile, remedyDamaged, "read the prebuilt program: %w", err)
	}
	c.Log("not compiled: using " + file)
	entry.Kind = archive.Executable
	// The provenance lists the file where it would list the toolchain's image.
	return compile.Product{Entries: []archive.Entry{entry}, Entrypoint: []string{"/" + p.Name}, Image: "file://" + file, ImageDigest: p.Digest}, nil
}

// unpack decompresses the program from file into dir, and verifies it.
func (p program) unpack(file, dir string) (archive.Entry, error) {
	packed, err := os.Open(file)
	if err != nil {
		return archive.Entry{}, err
	}
	defer packed.Close()
	decoder, err := zstd.NewReader(packed)
	if err != nil {
		return archive.Entry{}, err
	}
	defer decoder.Close()
	plain, err := os.CreateTemp(dir, "program-")
	if err != nil {
		return archive.Entry{}, err
	}
	sum := sha256.New()
	_, err = io.Copy(io.MultiWriter(plain, sum), decoder)
	if err := errors.Join(err, plain.Close()); err != nil {
		return archive.Entry{}, fmt.Errorf("unpack %s: %w", file, err)
	}
	if got := fmt.Sprintf("sha256:%x", sum.Sum(nil)); got != p.Digest {
		return archive.Entry{}, fmt.Errorf("%s is damaged: its digest is %s, not %s", file, got, p.Digest)
	}
	return archive.OnDisk(p.Name, plain.Name())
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

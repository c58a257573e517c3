package source

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/mesh-control/mesh/genesis/internal/fsutil"
	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/protocol/ownmodules"
	"github.com/mesh-control/mesh/schema"
)

// Edit returns the module.json that the assembled repository gets in place of a checkout's, or nil to omit the module.
type Edit func(module string, document []byte) ([]byte, error)

// Without omits the named modules.
func Without(modules ...string) Edit {
	return func(module string, document []byte) ([]byte, error) {
		if slices.Contains(modules, module) {
			return nil, nil
		}
		return document, nil
	}
}

// Assemble creates a Git repository from which Mesh's own modules can be built. It copies each module from
// checkout, together with the Go source it needs, and applies the edits. It commits the copies to
// bareRepo and returns the head commit.
func Assemble(ctx context.Context, checkout, bareRepo string, edits ...Edit) (string, error) {
	bareRepo, err := filepath.Abs(bareRepo)
	if err != nil {
		return "", err
	}
	work, err := os.MkdirTemp("", "mesh-source-")
	if err != nil {
		return "", err
	}
	defer os.RemoveAll(work)
	entries, err := os.ReadDir(filepath.Join(checkout, "modules"))
	if err != nil {
		return "", fmt.Errorf("assemble source: %s is not a Mesh checkout: %w", checkout, err)
	}
	var programs []mainPackage
	for _, entry := range entries {
		dir := filepath.Join("modules", entry.Name())
		if !entry.IsDir() || !files.Exists(filepath.Join(checkout, dir, "module.json")) {
			continue
		}
		found, err := copyModuleDirectory(checkout, dir, work, edits)
		if err != nil {
			return "", fmt.Errorf("copy module %s from the Mesh checkout: %w", entry.Name(), err)
		}
		programs = append(programs, found...)
	}
	if err := copyMainPackageSources(ctx, checkout, programs); err != nil {
		return "", fmt.Errorf("copy Go source files from the Mesh checkout: %w", err)
	}
	when, err := runGit(ctx, checkout, "log", "-1", "--format=%cI")
	if err != nil {
		when = time.Now().Format(time.RFC3339) // not a Git checkout, such as an unpacked archive
	}
	return commitTree(ctx, work, bareRepo, when, ownmodules.CommitSubject(releaseOf(ctx, checkout)))
}

// releaseOf returns the version that the Makefile links into a checkout's programs. It returns "" if the checkout has
// uncommitted edits, which that version does not identify, or is not a Git checkout.
func releaseOf(ctx context.Context, checkout string) string {
	version, err := runGit(ctx, checkout, "describe", "--tags", "--always", "--dirty")
	if err != nil {
		return ""
	}
	if strings.HasSuffix(version, "-dirty") {
		return ""
	}
	return version
}

// mainPackage is a main package, such as ./cmd/x, and the directory that its sources are copied to.
type mainPackage struct{ name, targetDir string }

// copyModuleDirectory copies a module's directory from the checkout into workTree. It returns the module's Go main
// packages, whose source files the caller must still copy.
func copyModuleDirectory(checkout, dir, workTree string, edits []Edit) ([]mainPackage, error) {
	text, err := os.ReadFile(filepath.Join(checkout, dir, "module.json"))
	if err != nil {
		return nil, err
	}
	for _, edit := range edits {
		if text, err = edit(filepath.Base(dir), text); err != nil {
			return nil, err
		}
		if text == nil {
			return nil, nil
		}
	}
	if err := fsutil.CopyTree(filepath.Join(checkout, dir), filepath.Join(workTree, dir)); err != nil {
		return nil, err
	}
	if err := fsutil.WriteFile(filepath.Join(workTree, dir, "module.json"), text, 0o644); err != nil {
		return nil, err
	}
	module, err := schema.ParseModule(filepath.Join(dir, "module.json"), text)
	if err != nil {
		return nil, err
	}
	var programs []mainPackage
	for _, artifact := range module.Artifacts {
		at := filepath.Join(workTree, dir, artifact.Path)
		if artifact.Kind == schema.KindBundle && artifact.Language == "go" && !files.Exists(filepath.Join(at, "go.mod")) {
			programs = append(programs, mainPackage{artifact.Package, at})
		}
	}
	return programs, nil
}

// goPackage is one package in the output of go list -json.
type goPackage struct {
	ImportPath, Dir           string
	GoFiles, EmbedFiles, Deps []string
	Module                    *struct{ Main bool }
}

// copyMainPackageSources copies the source files that each main package needs. To save time, it runs `go
// list` once for all the packages.
func copyMainPackageSources(ctx context.Context, checkout string, programs []mainPackage) error {
	if len(programs) == 0 {
		return nil
	}
	root, err := filepath.EvalSymlinks(checkout)
	if err != nil {
		return err
	}
	packages, err := listDependencyPackages(ctx, checkout, programs)
	if err != nil {
		return err
	}
	for _, program := range programs {
		files := []string{filepath.Join(checkout, "go.mod"), filepath.Join(checkout, "go.sum"), filepath.Join(checkout, "LICENSE")}
		for _, main := range packages {
			if at, err := pathRelativeToSourceRoot(main.Dir, checkout, root); err != nil || at != filepath.Clean(program.name) {
				continue
			}
			for _, name := range append(main.Deps, main.ImportPath) {
				for _, file := range slices.Concat(packages[name].GoFiles, packages[name].EmbedFiles) {
					files = append(files, filepath.Join(packages[name].Dir, file))
				}
			}
		}
		for _, file := range files {
			relative, err := pathRelativeToSourceRoot(file, checkout, root)
			if err != nil {
				return err
			}
			if err := fsutil.CopyFile(file, filepath.Join(program.targetDir, relative)); err != nil {
				return err
			}
		}
	}
	return nil
}

// listDependencyPackages returns the checkout's packages that the programs depend on, by import path.
func listDependencyPackages(ctx context.Context, checkout string, programs []mainPackage) (map[string]goPackage, error) {
	args := []string{"list", "-deps", "-json=ImportPath,Dir,GoFiles,EmbedFiles,Deps,Module"}
	for _, program := range programs {
		args = append(args, program.name)
	}
	list := exec.CommandContext(ctx, "go", args...)
	list.Dir = checkout
	list.Env = append(os.Environ(), "CGO_ENABLED=0", "GOFLAGS=-mod=readonly -buildvcs=false")
	var stderr bytes.Buffer
	list.Stderr = &stderr
	out, err := list.Output()
	if err != nil {
		return nil, fmt.Errorf("go %s: %w: %s", strings.Join(args, " "), err, strings.TrimSpace(stderr.String()))
	}
	packages := map[string]goPackage{}
	for decoder := json.NewDecoder(bytes.NewReader(out)); decoder.More(); {
		var found goPackage
		if err := decoder.Decode(&found); err != nil {
			return nil, err
		}
		if found.Module != nil && found.Module.Main {
			packages[found.ImportPath] = found
		}
	}
	return packages, nil
}

func pathRelativeToSourceRoot(file string, roots ...string) (string, error) {
	for _, root := range roots {
		if absolute, err := filepath.Abs(root); err == nil {
			root = absolute
		}
		if absolute, err := filepath.Abs(file); err == nil {
			file = absolute
		}
		if relative, err := filepath.Rel(root, file); err == nil && filepath.IsLocal(relative) {
			return relative, nil
		}
	}
	return "", fmt.Errorf("source file %s is outside the checkout", file)
}

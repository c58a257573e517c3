package carried

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"strings"

	"github.com/mesh-control/mesh/internal/build/goflags"
)

const imageGoRoot = "usr/local/go"

// addGoRoot adds a file or directory of a Go installation, omitting files that only Go's own tests need. It
// follows symbolic links: in Debian's packages, src, lib and pkg/include are links that lead out of GOROOT.
func (t imageFiles) addGoRoot(root, relative string) error {
	switch relative {
	case "api", "doc", "test", "misc", "pkg/obj":
		return nil
	case "src/cmd/asm", "src/cmd/cgo", "src/cmd/compile", "src/cmd/go", "src/cmd/link":
		return nil // these tools are precompiled, so omit their source; go needs the rest of src/cmd to build its other tools
	}
	name := filepath.Join(root, relative)
	info, err := os.Stat(name)
	switch {
	case errors.Is(err, fs.ErrNotExist) || path.Base(relative) == "testdata" || strings.HasSuffix(relative, "_test.go"):
		return nil
	case err != nil:
		return err
	case !info.IsDir():
		t.addFile(path.Join(imageGoRoot, relative), name, normalizedFileMode(info))
		return nil
	}
	entries, err := os.ReadDir(name)
	if err != nil {
		return err
	}
	for _, entry := range entries {
		if err := t.addGoRoot(root, path.Join(relative, entry.Name())); err != nil {
			return err
		}
	}
	return nil
}

// checkGoCanCompile compiles a small program with exactly the GOROOT files that the image will have. Missing
// files are then detected during installation instead of at the first build.
func (t imageFiles) checkGoCanCompile(ctx context.Context) error {
	dir, err := os.MkdirTemp("", "mesh-goroot-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	for name, e := range t.entries {
		if !strings.HasPrefix(name, imageGoRoot+"/") || e.from == "" {
			continue
		}
		at := filepath.Join(dir, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(at), 0o755), os.Symlink(e.from, at)); err != nil {
			return err
		}
	}
	if err := os.WriteFile(filepath.Join(dir, "main.go"), []byte("package main\nimport \"fmt\"\nfunc main() { fmt.Println() }\n"), 0o644); err != nil {
		return err
	}
	root := filepath.Join(dir, imageGoRoot)
	build := exec.CommandContext(ctx, filepath.Join(root, "bin", "go"), "build", goflags.TrimPath, goflags.NoDWARF, "-o", "program", "main.go")
	build.Dir = dir
	build.Env = append(os.Environ(), "GOROOT="+root, "GOTOOLCHAIN=local", "GO111MODULE=off", "GOFLAGS=", "CGO_ENABLED=0")
	if _, err := runCommand(build); err != nil {
		return fmt.Errorf("the image's Go toolchain cannot compile a program; reinstall Go: %w", err)
	}
	return nil
}

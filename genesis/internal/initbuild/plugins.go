package initbuild

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"time"

	"github.com/mesh-control/mesh/builder/archive"
	"github.com/mesh-control/mesh/builder/clone"
	"github.com/mesh-control/mesh/builder/compile"
	"github.com/mesh-control/mesh/builder/toolchain"
	"github.com/mesh-control/mesh/genesis/internal/fsutil"
	"github.com/mesh-control/mesh/genesis/internal/output"
	"github.com/mesh-control/mesh/genesis/internal/source"
)

const (
	maxControllerBytes  = 1 << 30
	registrationTimeout = time.Minute
)

// TryController compiles the controller of a repository, has it register its plugins, and returns their IDs. It publishes
// nothing, but fills the caches of this node's builder.
func (b Build) TryController(ctx context.Context, repository string) ([]string, error) {
	dir, err := os.MkdirTemp(b.Layout.TempDir(), "controller-")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	program, err := b.compileController(ctx, repository, dir)
	if err != nil {
		return nil, fmt.Errorf("compile the controller: %w", err)
	}
	ctx, cancel := context.WithTimeout(ctx, registrationTimeout)
	defer cancel()
	var problems strings.Builder
	cmd := exec.CommandContext(ctx, program, "check-plugins")
	cmd.Dir, cmd.Env, cmd.Stderr = dir, []string{}, &problems
	ids, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("register the plugins: %w: %s", err, strings.TrimSpace(output.Tail([]byte(problems.String()))))
	}
	return strings.Fields(string(ids)), nil
}

// compileController returns the path of the program, which is in dir.
func (b Build) compileController(ctx context.Context, repository, dir string) (string, error) {
	compiler, err := b.goToolchain(ctx)
	if err != nil {
		return "", err
	}
	stop, err := source.Serve(ctx, b.Layout, b.GitAddress)
	if err != nil {
		return "", err
	}
	defer stop()
	head, err := clone.Get(ctx, clone.Request{Repository: repository, Ref: "refs/heads/main", Directory: filepath.Join(dir, "clone"), AllowLocal: true})
	if err != nil {
		return "", err
	}
	defer head.Close()
	entries, err := head.Entries("modules/controller")
	if err != nil {
		return "", err
	}
	scratch, err := os.MkdirTemp(dir, "scratch-")
	if err != nil {
		return "", err
	}
	product, err := compiler.Compile(ctx, toolchain.Compilation{
		Source: entries, Package: "./cmd/mesh-controller", Options: compile.Options{Arch: runtime.GOARCH}, Scratch: scratch, Limit: maxControllerBytes,
		Log: func(line string) { fmt.Fprintln(b.Out, "     ", line) },
	})
	if err != nil {
		return "", err
	}
	program := filepath.Join(dir, "mesh-controller")
	return program, writeProgram(program, product.Entries[0])
}

func writeProgram(file string, entry archive.Entry) error {
	reader, err := entry.Open()
	if err != nil {
		return err
	}
	defer reader.Close()
	content, err := io.ReadAll(reader)
	if err != nil {
		return err
	}
	return fsutil.WriteFile(file, content, 0o700)
}

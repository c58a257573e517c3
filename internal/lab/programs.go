package lab

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"github.com/mesh-control/mesh/internal/buildkitd/pinned"
	"github.com/mesh-control/mesh/internal/clock"
)

// installed are the programs that every machine finds on its path. Controller, catalogue and builder
// are built by the mesh itself.
var installed = []string{"mesh", "mesh-host", "mesh-genesis", "mesh-registry", "mesh-lab"}

// programsOnMachine is where a machine has them.
const programsOnMachine = "/usr/local/bin"

func (l *Lab) programs() string { return filepath.Join(l.dir, "usr/local/bin") }

// install puts the checkout where machines find it, and the mesh's programs before every machine's
// own, once: machines that run would see another one only in part.
func (l *Lab) install(ctx context.Context, c Config) error {
	complete := filepath.Join(l.dir, "installed")
	if exists(complete) {
		return nil
	}
	if err := os.MkdirAll(l.programs(), 0o755); err != nil {
		return err
	}
	checkout, err := filepath.Abs(c.Checkout)
	if err != nil {
		return err
	}
	if !exists(filepath.Join(checkout, "cmd/mesh-host")) {
		return fmt.Errorf("%s is no checkout of the mesh; stand in one, or name it with --checkout", checkout)
	}
	if err := os.Symlink(checkout, filepath.Join(l.dir, "checkout")); err != nil && !errors.Is(err, os.ErrExist) {
		return err
	}
	began := time.Now()
	if c.Programs == "" {
		err = l.compile(ctx, checkout)
	} else {
		err = l.copy(ctx, c.Programs)
	}
	if err != nil {
		return err
	}
	// Machines read this machine's cache through their overlays. Each would otherwise compile its own buildkitd.
	if _, err := pinned.Program(ctx, "buildkitd", os.Stderr); err != nil {
		return err
	}
	l.tell("programs            ready in %.1fs", time.Since(began).Seconds())
	return os.WriteFile(complete, nil, 0o600)
}

func (l *Lab) compile(ctx context.Context, checkout string) error {
	args := []string{"build", "-trimpath", "-buildvcs=false", "-ldflags=-s -w " + clock.Flag(clockFile), "-o", l.programs() + "/"}
	for _, program := range installed {
		args = append(args, "./cmd/"+program)
	}
	build := exec.CommandContext(ctx, "go", args...)
	build.Dir, build.Env = checkout, append(os.Environ(), "CGO_ENABLED=0")
	if out, err := build.CombinedOutput(); err != nil {
		return fmt.Errorf("compile the programs of the checkout %s: %w\n%s", checkout, err, out)
	}
	return nil
}

func (l *Lab) copy(ctx context.Context, from string) error {
	for _, program := range installed {
		out, err := exec.CommandContext(ctx, "cp", filepath.Join(from, program), l.programs()).CombinedOutput()
		if err != nil {
			return fmt.Errorf("take the programs: %w: %s", err, out)
		}
	}
	return nil
}

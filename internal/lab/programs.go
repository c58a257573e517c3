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

// installedPrograms are on every machine's PATH. The mesh builds the controller, catalogue and builder
// itself.
var installedPrograms = []string{"mesh", "mesh-host", "mesh-genesis", "mesh-registry", "mesh-lab"}

// programsOnMachine is the directory of installedPrograms inside a machine.
const programsOnMachine = "/usr/local/bin"

func (l *Lab) programDir() string { return filepath.Join(l.dir, "usr/local/bin") }

// installPrograms makes the checkout and the Mesh binaries available to the machines. It does so only once,
// because changes beneath a mounted overlay are only partly visible.
func (l *Lab) installPrograms(ctx context.Context, c Config) error {
	complete := filepath.Join(l.dir, "installed")
	if exists(complete) {
		return nil
	}
	if err := os.MkdirAll(l.programDir(), 0o755); err != nil {
		return err
	}
	checkout, err := filepath.Abs(c.Checkout)
	if err != nil {
		return err
	}
	if !exists(filepath.Join(checkout, "cmd/mesh-host")) {
		return fmt.Errorf("%s is not a Mesh checkout; run this from one, or pass --checkout", checkout)
	}
	if err := os.Symlink(checkout, filepath.Join(l.dir, "checkout")); err != nil && !errors.Is(err, os.ErrExist) {
		return err
	}
	start := time.Now()
	if c.Programs == "" {
		err = l.compilePrograms(ctx, checkout)
	} else {
		err = l.copyPrograms(ctx, c.Programs)
	}
	if err != nil {
		return err
	}
	// Compile buildkitd into the real machine's cache, which the simulated machines see through their overlay
	// mounts. Each would otherwise compile it again.
	if _, err := pinned.Program(ctx, "buildkitd", os.Stderr); err != nil {
		return err
	}
	l.logf("programs            ready in %.1fs", time.Since(start).Seconds())
	return os.WriteFile(complete, nil, 0o600)
}

func (l *Lab) compilePrograms(ctx context.Context, checkout string) error {
	args := []string{"build", "-trimpath", "-buildvcs=false", "-ldflags=-s -w " + clock.LinkerFlag(clockFile), "-o", l.programDir() + "/"}
	for _, program := range installedPrograms {
		args = append(args, "./cmd/"+program)
	}
	build := exec.CommandContext(ctx, "go", args...)
	build.Dir, build.Env = checkout, append(os.Environ(), "CGO_ENABLED=0")
	if out, err := build.CombinedOutput(); err != nil {
		return fmt.Errorf("compile programs in %s: %w\n%s", checkout, err, out)
	}
	return nil
}

func (l *Lab) copyPrograms(ctx context.Context, from string) error {
	for _, program := range installedPrograms {
		out, err := exec.CommandContext(ctx, "cp", filepath.Join(from, program), l.programDir()).CombinedOutput()
		if err != nil {
			return fmt.Errorf("copy programs: %w: %s", err, out)
		}
	}
	return nil
}

package lab

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"github.com/mesh-control/mesh/internal/build/buildkitd/pinned"
	"github.com/mesh-control/mesh/internal/build/goflags"
	"github.com/mesh-control/mesh/internal/clock"
	"github.com/mesh-control/mesh/internal/files"
)

// installedPrograms lists the binaries on every machine's PATH. It omits the controller, catalogue and
// builder, which are built when a mesh is installed.
var installedPrograms = []string{"mesh", "mesh-host", "mesh-genesis", "mesh-registry", "mesh-lab"}

// programsOnMachine is the directory of installedPrograms inside a machine.
const programsOnMachine = "/usr/local/bin"

func (l *Lab) programDir() string { return filepath.Join(l.dir, "usr/local/bin") }

// installPrograms makes the source checkout and the Mesh binaries available to the lab's machines. It does so
// only once per lab. The binaries are in the lower layer of an overlay mount, so running machines would see
// only part of a later update.
func (l *Lab) installPrograms(ctx context.Context, c Config) error {
	complete := filepath.Join(l.dir, "installed")
	if files.Exists(complete) {
		return nil
	}
	if err := os.MkdirAll(l.programDir(), 0o755); err != nil {
		return err
	}
	checkout, err := filepath.Abs(c.Checkout)
	if err != nil {
		return err
	}
	if !files.Exists(filepath.Join(checkout, "cmd/mesh-host")) {
		return fmt.Errorf("directory %s is not a Mesh checkout; change to the root of the Mesh repository, or pass --checkout", checkout)
	}
	if err := os.Symlink(checkout, filepath.Join(l.dir, "checkout")); err != nil && !errors.Is(err, os.ErrExist) {
		return err
	}
	start := time.Now()
	if c.Programs == "" {
		err = l.compilePrograms(ctx, checkout)
	} else {
		err = l.copyMeshBinaries(ctx, c.Programs)
	}
	if err != nil {
		return err
	}
	// Compile buildkitd once, on the machine that runs the lab. The simulated machines reuse the cached
	// binary through their overlay mounts.
	if _, err := pinned.Program(ctx, "buildkitd", os.Stderr); err != nil {
		return err
	}
	l.logf("programs            ready in %.1fs", time.Since(start).Seconds())
	return os.WriteFile(complete, nil, 0o600)
}

func (l *Lab) compilePrograms(ctx context.Context, checkout string) error {
	args := []string{"build", goflags.TrimPath, goflags.NoDWARF, "-buildvcs=false", "-ldflags=-s -w " + clock.LinkerFlag(clockFile), "-o", l.programDir() + "/"}
	for _, program := range installedPrograms {
		args = append(args, "./cmd/"+program)
	}
	build := exec.CommandContext(ctx, "go", args...)
	build.Dir, build.Env = checkout, append(os.Environ(), "CGO_ENABLED=0")
	if out, err := build.CombinedOutput(); err != nil {
		return fmt.Errorf("compile Mesh binaries in checkout %s: %w\n%s", checkout, err, out)
	}
	return nil
}

func (l *Lab) copyMeshBinaries(ctx context.Context, from string) error {
	for _, program := range installedPrograms {
		out, err := exec.CommandContext(ctx, "cp", filepath.Join(from, program), l.programDir()).CombinedOutput()
		if err != nil {
			return fmt.Errorf("copy Mesh binaries into the lab: %w: %s", err, out)
		}
	}
	return nil
}

package pinned

import (
	"context"
	"crypto/sha256"
	_ "embed"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"time"

	"github.com/mesh-control/mesh/internal/build/goflags"
	"github.com/mesh-control/mesh/internal/lock"
)

// Version is the pinned release of BuildKit.
const Version = "0.35.1"

const module = "github.com/moby/buildkit"

var (
	//go:embed buildkit.mod
	goMod string
	//go:embed buildkit.sum
	goSum string
)

// Program returns the path of "buildkitd" or "buildctl" in the user's cache directory. If the executable is
// missing, Program compiles it and prints progress messages to the given writer. Concurrent processes share
// one compilation.
func Program(ctx context.Context, name string, progress io.Writer) (string, error) {
	return ProgramFor(ctx, name, runtime.GOARCH, progress)
}

// ProgramFor is like [Program], for the given GOARCH.
func ProgramFor(ctx context.Context, name, arch string, progress io.Writer) (string, error) {
	sum := sha256.Sum256([]byte(goMod + runtime.Version() + arch))
	cache, err := os.UserCacheDir()
	if err != nil {
		return "", fmt.Errorf("find a cache directory for %s: %w", name, err)
	}
	program := filepath.Join(cache, "mesh", fmt.Sprintf("buildkit-%s-%x", Version, sum[:6]), name)
	if _, err := os.Stat(program); err == nil {
		return program, nil
	}
	fmt.Fprintf(progress, "      compiling %s %s, which takes a few minutes once per machine\n", name, Version)
	started := time.Now()
	done := make(chan error, 1)
	go func() { done <- compileBuildKitBinary(ctx, arch, program) }()
	for {
		select {
		case <-time.After(30 * time.Second):
			fmt.Fprintf(progress, "      still compiling %s (%.0fs)\n", name, time.Since(started).Seconds())
		case err := <-done:
			if err != nil {
				return "", fmt.Errorf("compile %s %s: %w", name, Version, err)
			}
			fmt.Fprintf(progress, "      compiled %s in %.0fs\n", name, time.Since(started).Seconds())
			return program, nil
		}
	}
}

// compileBuildKitBinary builds buildkitd or buildctl and installs it atomically at outputPath, unless another
// process does so first.
func compileBuildKitBinary(ctx context.Context, arch, outputPath string) error {
	dir, name := filepath.Split(outputPath)
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	held, err := lock.Await(ctx, filepath.Join(dir, "lock"))
	if err != nil {
		return err
	}
	defer held.Close()
	if _, err := os.Stat(outputPath); err == nil {
		return nil
	}
	for file, text := range map[string]string{"go.mod": goMod, "go.sum": goSum} {
		if err := os.WriteFile(filepath.Join(dir, file), []byte(text), 0o644); err != nil {
			return err
		}
	}
	// The compiler flags match those of Mesh's own programs, so that they share Go's build cache.
	build := exec.CommandContext(ctx, "go", "build", goflags.TrimPath, goflags.NoDWARF, "-buildvcs=false", "-mod=readonly",
		"-ldflags=-s -w -buildid= -X "+module+"/version.Version=v"+Version, "-o", outputPath+".part", module+"/cmd/"+name)
	build.Dir = dir
	build.Env = append(os.Environ(), "CGO_ENABLED=0", "GOWORK=off", "GOFLAGS=", "GOOS=linux", "GOARCH="+arch)
	build.Env = append(build.Env, goflags.RareGC()...)
	if out, err := build.CombinedOutput(); err != nil {
		return fmt.Errorf("%w\n%s", err, out[max(0, len(out)-2000):])
	}
	return os.Rename(outputPath+".part", outputPath)
}

package testenv

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
)

// ReleaseVariable names a directory that `make packages` has filled. If it is unset, the tests build the packages.
const ReleaseVariable = "MESH_TEST_RELEASE"

// FindOrBuildRelease returns the directory that an environment variable names, or else builds a checkout's release under work.
func FindOrBuildRelease(ctx context.Context, variable, checkout, work string) (string, error) {
	if release := os.Getenv(variable); release != "" {
		return release, nil
	}
	release := filepath.Join(work, "dist")
	cmd := exec.CommandContext(ctx, "make", "-C", checkout, "packages", "DIST="+release, "TARGETS=linux/"+runtime.GOARCH)
	if out, err := cmd.CombinedOutput(); err != nil {
		return "", fmt.Errorf("%s: %w\n%s", cmd, err, out)
	}
	return release, nil
}

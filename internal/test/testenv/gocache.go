package testenv

import (
	"context"
	"fmt"
	"os/exec"
	"strings"
)

// ShareGoCache makes a node's builder use this machine's GOCACHE, which saves minutes of recompiling Mesh.
// Call it before the node's first Go build. The cache is shared through a Docker volume; uninstalling removes
// the volume but leaves GOCACHE intact.
//
// dockerCommand must return a `docker` command that targets the node's engine.
func ShareGoCache(ctx context.Context, node string, dockerCommand func(args ...string) *exec.Cmd) error {
	cache, err := exec.CommandContext(ctx, "go", "env", "GOCACHE").Output()
	if err == nil {
		err = runCommand(dockerCommand("volume", "create", "--opt", "type=none", "--opt", "o=bind",
			"--opt", "device="+strings.TrimSpace(string(cache)), "mesh-"+node+"-go-build"))
	}
	if err != nil {
		return fmt.Errorf("share the Go build cache with node %s: %w", node, err)
	}
	return nil
}

package initbuild

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"

	"github.com/mesh-control/mesh/builder/compile"
	"github.com/mesh-control/mesh/builder/engine"
	"github.com/mesh-control/mesh/builder/toolchain"
	"github.com/mesh-control/mesh/genesis/internal/environment"
)

// goToolchain returns the Go toolchain installed on this machine or, if there is none, the Go container image
// shipped with the installer. Both produce identical output.
func (b Build) goToolchain(ctx context.Context) (toolchain.Toolchain, error) {
	hostGo, err := localGoToolchain(ctx)
	if !errors.Is(err, toolchain.ErrNotInstalled) {
		return hostGo, err
	}
	e, err := engine.Open(b.Engine, b.Node)
	if err != nil {
		return nil, err
	}
	// Name the build caches after the node, so that the builder module later installed on this node reuses
	// them.
	return &toolchain.Container{
		Language: compile.Go, Engine: e, Registry: b.Registry, Owner: b.Node, Image: b.GoImage,
		Proxy: b.GoProxy, CABundle: environment.SystemCABundle(),
	}, nil
}

// localGoToolchain returns the current user's Go toolchain with its caches and module proxy, to reuse the
// packages that were downloaded and compiled when mesh-genesis itself was built.
func localGoToolchain(ctx context.Context) (toolchain.Host, error) {
	program, err := toolchain.Find(ctx, compile.Go)
	if err != nil {
		return toolchain.Host{}, err
	}
	out, err := exec.CommandContext(ctx, program, "env", "GOCACHE", "GOMODCACHE", "GOPROXY").Output()
	if err != nil {
		return toolchain.Host{}, fmt.Errorf("run %s env: %w", program, err)
	}
	values := strings.Split(strings.TrimSpace(string(out)), "\n")
	if len(values) != 3 {
		return toolchain.Host{}, fmt.Errorf("unexpected output from %s env: %q", program, out)
	}
	return toolchain.Host{
		Language: compile.Go, Program: program, Caches: map[string]string{"build": values[0], "mod": values[1]}, Proxy: values[2],
		CABundle: os.Getenv("SSL_CERT_FILE"),
	}, nil
}

package initbuild

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"strings"

	"github.com/mesh-control/mesh/builder/compile"
	"github.com/mesh-control/mesh/builder/engine"
	"github.com/mesh-control/mesh/builder/toolchain"
	"github.com/mesh-control/mesh/genesis/internal/environment"
	"github.com/mesh-control/mesh/genesis/internal/prebuilt"
	"github.com/mesh-control/mesh/internal/build/goflags"
	"github.com/mesh-control/mesh/internal/install/carried"
)

// toolchains provides the programs of each module.
type toolchains struct {
	prebuilt map[string]toolchain.Toolchain // by module
	compiler toolchain.Toolchain            // for the other modules
}

func (b Build) findToolchains(ctx context.Context) (t toolchains, err error) {
	if t.prebuilt, err = prebuilt.Toolchains(ctx, b.Carried, b.Layout.SourceDir(), b.Layout.TempDir()); err != nil {
		return t, err
	}
	t.compiler, err = b.goToolchain(ctx)
	return t, err
}

// forModule returns a module's toolchain, and a word for the progress output.
func (t toolchains) forModule(module string) (_ toolchain.Toolchain, origin string) {
	if stored, ok := t.prebuilt[module]; ok {
		return stored, "prebuilt"
	}
	return t.compiler, "from source"
}

// goToolchain returns the Go that the mesh's builder will use too: the image that was shipped with the installer, or else this
// machine's Go, from which the installer has assembled that image.
func (b Build) goToolchain(ctx context.Context) (toolchain.Toolchain, error) {
	shipped, err := carried.ReadIndex(b.Carried)
	if err != nil {
		return nil, err
	}
	if len(shipped) == 0 {
		return LocalGoToolchain(ctx)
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

// LocalGoToolchain returns the current user's Go toolchain with its caches and module proxy, to reuse the
// packages that were downloaded and compiled when mesh-genesis itself was built.
func LocalGoToolchain(ctx context.Context) (toolchain.Host, error) {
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
		CABundle: os.Getenv("SSL_CERT_FILE"), Env: goflags.RareGC(),
	}, nil
}

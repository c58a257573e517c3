// Package noengine adapts a trial mesh to a machine without a container engine. The controller, the catalogue and the builder
// run there as services, which lack a container's isolation, and the builder compiles with the machine's Go.
//
// The services are derived from the modules' containers, because a second set of module files would drift.
package noengine

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/mesh-control/mesh/builder"
	"github.com/mesh-control/mesh/builder/compile"
	"github.com/mesh-control/mesh/builder/toolchain"
	"github.com/mesh-control/mesh/genesis/internal/initbuild"
	"github.com/mesh-control/mesh/genesis/internal/layout"
	"github.com/mesh-control/mesh/genesis/internal/source"
)

// Name is the value of --engine for such a mesh, as for mesh-host join.
const Name = "none"

// Edit turns the control plane's modules into services, and omits Mesh's other modules.
func Edit(ctx context.Context, l layout.Layout) source.Edit {
	return func(module string, document []byte) ([]byte, error) {
		if _, found := containers[module]; !found {
			return nil, nil
		}
		goProgram, err := toolchain.Find(ctx, compile.Go)
		if err != nil {
			return nil, err
		}
		return machine{nodeRoot: l.NodeRoot(), goDir: filepath.Dir(goProgram)}.rewrite(module, document)
	}
}

// ShareGoCaches links the builder's Go caches to this user's, so that its first build need not compile the standard library.
// When the builder expires its caches, it removes only the links.
func ShareGoCaches(ctx context.Context, l layout.Layout) error {
	local, err := initbuild.LocalGoToolchain(ctx)
	if err != nil {
		return err
	}
	dir := filepath.Join(l.NodePath("/var/lib/mesh/builder"), builder.Caches, compile.Go)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	for name, cache := range local.Caches {
		if err := os.Symlink(cache, filepath.Join(dir, name)); err != nil && !errors.Is(err, fs.ErrExist) {
			return err
		}
	}
	return nil
}

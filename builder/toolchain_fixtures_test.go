package builder_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/mesh-control/mesh/builder/archive"
	"github.com/mesh-control/mesh/builder/engine"
	"github.com/mesh-control/mesh/builder/internal/carriedtest"
	"github.com/mesh-control/mesh/builder/toolchain"
	"github.com/mesh-control/mesh/internal/install/carried"
	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/schema"
)

// Real toolchain images have hundreds of megabytes, so the tests share one copy of each in the engine.
var (
	sharedOwner   = "shared-" + strings.ToLower(rand.Text())
	sharedEngines sync.Map // addresses of the container engines that hold shared toolchain images
	languageLocks sync.Map // one *sync.Mutex per language, held while its toolchain image is assembled and loaded
)

// toolchainCleaner removes the shared toolchain images and their caches after the last test.
type toolchainCleaner struct{ *testing.M }

func (m toolchainCleaner) Run() int {
	code := m.M.Run()
	for address := range sharedEngines.Range {
		e, err := engine.Open(address.(string), sharedOwner)
		if err == nil {
			err = errors.Join(toolchain.Forget(context.Background(), e, nil), e.Close())
		}
		if err != nil {
			fmt.Fprintln(os.Stderr, "remove shared toolchains:", err)
			code = 1
		}
	}
	return code
}

// withToolchainImage makes the builder use the language's real toolchain image.
func (r *testRig) withToolchainImage(language string) *testRig {
	r.t.Helper()
	lock, _ := languageLocks.LoadOrStore(language, new(sync.Mutex))
	lock.(*sync.Mutex).Lock()
	defer lock.(*sync.Mutex).Unlock()
	sharedEngines.Store(r.address, true)
	image := r.importToolchainImage(sampleProjects(r.t)[language])
	shared := &toolchain.Container{Language: language, Engine: r.Engine, Registry: r.client, Owner: sharedOwner, Image: image}
	_, err := shared.Version(r.t.Context()) // Version also loads the image into the container engine
	noError(r.t, err)
	r.Toolchains = map[string]toolchain.Toolchain{language: shared}
	return r
}

// importToolchainImage imports a sample project's toolchain image into the registry and returns its
// reference.
func (r *testRig) importToolchainImage(s sampleProject) string {
	r.t.Helper()
	image, err := s.makeImage(r.t.Context(), filepath.Join(sharedCacheDir, "carried"))
	if err != nil {
		r.t.Skipf("cannot assemble the toolchain image: %v", err)
	}
	carriedtest.Import(r.t, r.registry, image)
	return image.Reference
}

// shellProject is a Node.js project whose build script is plain shell. It can therefore be built in the fake
// Node.js image that importFakeNodeJSImage provides.
var shellProject = projectFiles{
	"package.json":      `{"name": "hello", "version": "1.0.0", "main": "index.js", "scripts": {"build": "sh build.sh"}}`,
	"package-lock.json": `{"lockfileVersion": 3, "packages": {"": {"name": "hello", "version": "1.0.0"}}}`,
	"build.sh":          "echo built > index.js\n",
}

// importFakeNodeJSImage imports a small toolchain image that can build shellProject, and returns its reference. It is
// for tests of how the builder handles images and containers.
func (r *testRig) importFakeNodeJSImage(more ...archive.Entry) string {
	r.t.Helper()
	node := archive.Text("usr/local/bin/node", "#!/bin/sh\necho v22.0.0\n")
	npm := archive.Text("usr/local/bin/npm", "#!/bin/sh\ncase $1 in --version) echo 10.0.0 ;; run) exec sh build.sh ;; esac\n")
	node.Kind, npm.Kind = archive.Executable, archive.Executable
	var tar bytes.Buffer
	noError(r.t, archive.Pack(&tar, append(more, node, npm)))
	layer, layout := filepath.Join(r.t.TempDir(), "layer.tar"), r.t.TempDir()
	noError(r.t, os.WriteFile(layer, tar.Bytes(), 0o600))
	_, err := r.client.BundleImage(r.t.Context(), layout, registry.BundleImage{
		Base: r.importToolchainImage(sampleProject{makeImage: carried.Busybox}), Platform: platform,
		Layer: layer, Digest: schema.Digest(tar.Bytes()), Size: int64(tar.Len()),
	})
	noError(r.t, err)
	const reference = carried.NodeReference + ":22"
	_, err = r.client.PushLayout(r.t.Context(), layout, reference)
	noError(r.t, err)
	return reference
}

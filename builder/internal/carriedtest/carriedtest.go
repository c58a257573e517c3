// Package carriedtest loads the images shipped with the installer into test registries. Layer files are
// linked instead of copied.
package carriedtest

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/mesh-control/mesh/internal/install/carried"
	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/registry/registrytest"
)

// Import stores a locally assembled image in the test registry, where it stands in for the public image named
// by image.Reference. The test must not modify the stored blobs, because they are symlinks to the originals
// in image.Dir.
func Import(t testing.TB, store *registrytest.Registry, image carried.Image) registry.Image {
	t.Helper()
	if err := linkBlobsIntoRegistryStorage(store, image); err != nil {
		t.Fatal(err)
	}
	imported, err := store.Client(t).PushLayout(t.Context(), image.Dir, image.Reference)
	if err != nil {
		t.Fatal(err)
	}
	return imported
}

func linkBlobsIntoRegistryStorage(store *registrytest.Registry, image carried.Image) error {
	reference, err := registry.ParseReference(image.Reference)
	if err != nil {
		return err
	}
	files, err := filepath.Glob(filepath.Join(image.Dir, "blobs", "sha256", "*"))
	if err != nil {
		return err
	}
	layers := filepath.Join(store.Dir, "docker/registry/v2/repositories", reference.CarriedRepository(), "_layers/sha256")
	for _, file := range files {
		hex := filepath.Base(file)
		blob, layer := store.Blob(hex), filepath.Join(layers, hex)
		if err := errors.Join(os.MkdirAll(blob, 0o700), os.MkdirAll(layer, 0o700)); err != nil {
			return err
		}
		if err := os.Symlink(file, filepath.Join(blob, "data")); err != nil && !errors.Is(err, fs.ErrExist) {
			return err
		}
		if err := os.WriteFile(filepath.Join(layer, "link"), []byte("sha256:"+hex), 0o600); err != nil {
			return err
		}
	}
	return nil
}

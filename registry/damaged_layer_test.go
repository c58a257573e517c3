package registry_test

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/layout"
	"github.com/google/go-containerregistry/pkg/v1/random"

	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/registry/registrytest"
)

func TestDamagedLayerIsNeitherImportedNorSaved(t *testing.T) {
	t.Parallel()
	registrytest.Each(t, func(t *testing.T, store *registrytest.Registry) {
		const reference = "docker.io/library/postgres:15"
		client, dir, image := store.Client(t), t.TempDir(), must(random.Image(1024, 1))
		if err := must(layout.Write(dir, empty.Index)).AppendImage(image); err != nil {
			t.Fatal(err)
		}
		layer := must(image.Manifest()).Layers[0].Digest
		file := filepath.Join(dir, "blobs", "sha256", layer.Hex)
		flipFirstBit(t, file)
		if _, err := client.PushLayout(t.Context(), dir, reference); !errors.Is(err, registry.ErrDigest) {
			t.Errorf("PushLayout = %v, want a digest mismatch", err)
		}
		flipFirstBit(t, file)
		must(client.PushLayout(t.Context(), dir, reference))

		flipFirstBit(t, filepath.Join(store.Blob(layer.String()), "data"))
		var saved bytes.Buffer
		if _, err := client.SaveImage(t.Context(), reference, "linux/amd64", "x", "", &saved); !errors.Is(err, registry.ErrDigest) {
			t.Errorf("SaveImage = %v, want a digest mismatch", err)
		}
		if bytes.Contains(saved.Bytes(), []byte("manifest.json")) {
			t.Error("the tar has a manifest, so an engine could load it")
		}
	})
}

func flipFirstBit(t *testing.T, file string) {
	t.Helper()
	data := must(os.ReadFile(file))
	data[0] ^= 1
	if err := os.WriteFile(file, data, 0o600); err != nil {
		t.Fatal(err)
	}
}

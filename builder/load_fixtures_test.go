package builder_test

import (
	"encoding/json"
	"errors"
	"io"
	"strings"

	ocitar "github.com/google/go-containerregistry/pkg/v1/tarball"

	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/schema"
)

// minToolchainLayer is a size in bytes. Layers at least this large are assumed to belong to a real toolchain
// image.
const minToolchainLayer = 20 << 20

// loadImage loads a published image, given as repository@digest, into the engine.
func (r *testRig) loadImage(image, tag string) {
	r.t.Helper()
	repository, digest, _ := strings.Cut(image, "@")
	stored, err := r.client.ReadImage(r.t.Context(), repository, digest, platform)
	noError(r.t, err)
	if stored.Layers[0].Size >= minToolchainLayer && r.loadImageWithoutFirstLayer(stored, tag) == nil {
		return
	}
	reader, writer := io.Pipe()
	go func() {
		_, err := r.client.SaveImage(r.t.Context(), schema.RegistryName+"/"+image, platform, tag, "", writer)
		writer.CloseWithError(err)
	}()
	noError(r.t, r.Engine.Load(r.t.Context(), reader))
}

// loadImageWithoutFirstLayer loads an image into the engine without sending its first layer. Docker accepts
// that if it already has the layer.
func (r *testRig) loadImageWithoutFirstLayer(image registry.StoredImage, tag string) error {
	r.t.Helper()
	files := map[string]string{"config.json": string(image.Config)}
	layers := []string{"omitted"}
	for _, layer := range image.Layers[1:] {
		body, _, err := r.client.Blob(r.t.Context(), layer.Repository, layer.Digest)
		noError(r.t, err)
		data, err := io.ReadAll(body)
		noError(r.t, errors.Join(err, body.Close()))
		files[layer.Digest], layers = string(data), append(layers, layer.Digest)
	}
	manifest, err := json.Marshal(ocitar.Manifest{{Config: "config.json", RepoTags: []string{tag}, Layers: layers}})
	noError(r.t, err)
	files["manifest.json"] = string(manifest)
	return r.Engine.Load(r.t.Context(), strings.NewReader(createTarball(r.t, files)))
}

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

// minToolchainLayer is a size that only the layers of real toolchain images reach.
const minToolchainLayer = 20 << 20

// loadImage loads a published image, given as repository@digest, into the engine.
func (r *rig) loadImage(image, tag string) {
	r.t.Helper()
	repository, digest, _ := strings.Cut(image, "@")
	stored, err := r.client.ReadImage(r.t.Context(), repository, digest, platform)
	noError(r.t, err)
	if stored.Layers[0].Size >= minToolchainLayer && r.loadWithoutBase(stored, tag) == nil {
		return
	}
	reader, writer := io.Pipe()
	go func() {
		_, err := r.client.SaveImage(r.t.Context(), schema.RegistryName+"/"+image, platform, tag, "", writer)
		writer.CloseWithError(err)
	}()
	noError(r.t, r.Engine.Load(r.t.Context(), reader))
}

// loadWithoutBase leaves the first layer out of the tar, which Docker accepts if it already has that layer.
func (r *rig) loadWithoutBase(image registry.StoredImage, tag string) error {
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
	return r.Engine.Load(r.t.Context(), strings.NewReader(tarball(r.t, files)))
}

package carried

import (
	"errors"
	"io"
	"os"
	"path/filepath"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/types"
	"github.com/klauspost/compress/gzip"

	"github.com/mesh-control/mesh/internal/files"
)

// Compress replaces the image's layer with a gzip file, and returns that file's path. A release does this, because a machine
// stores each layer twice: in the package and in the registry. The image's digest then depends on the compressor in go.mod.
func (i Image) Compress() (string, error) {
	blob := func(d v1.Descriptor) string { return filepath.Join(i.Dir, "blobs", "sha256", d.Digest.Hex) }
	var index v1.IndexManifest
	var manifest v1.Manifest
	if err := files.ReadJSON(filepath.Join(i.Dir, "index.json"), &index); err != nil {
		return "", err
	}
	if len(index.Manifests) != 1 {
		return "", errors.New("the layout must have one image")
	}
	oldManifest := blob(index.Manifests[0])
	if err := files.ReadJSON(oldManifest, &manifest); err != nil {
		return "", err
	}
	if len(manifest.Layers) != 1 {
		return "", errors.New("the image must have one layer")
	}
	if manifest.Layers[0].MediaType != types.OCIUncompressedLayer {
		return blob(manifest.Layers[0]), nil
	}
	plain, err := os.Open(blob(manifest.Layers[0]))
	if err != nil {
		return "", err
	}
	defer plain.Close()
	manifest.Layers[0], err = writeBlob(i.Dir, string(types.OCILayer), func(w io.Writer) error {
		packed := gzip.NewWriter(w)
		_, err := io.Copy(packed, plain)
		return errors.Join(err, packed.Close())
	})
	if err != nil {
		return "", err
	}
	if index.Manifests[0], err = writeJSONBlob(i.Dir, string(types.OCIManifestSchema1), manifest); err != nil {
		return "", err
	}
	return blob(manifest.Layers[0]), errors.Join(files.WriteJSON(filepath.Join(i.Dir, "index.json"), index), os.Remove(oldManifest), os.Remove(plain.Name()))
}

package registry

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/types"

	"github.com/mesh-control/mesh/internal/install/releasefile"
	"github.com/mesh-control/mesh/schema"
)

// imageLayer is a layer stored in an OCI layout.
type imageLayer struct {
	ociDescriptor
	diffID string // digest of the uncompressed tar
}

// imageConfig is a reproducible image config: it has a fixed creation time and no history or author.
type imageConfig struct {
	Created      string    `json:"created"`
	Architecture string    `json:"architecture"`
	OS           string    `json:"os"`
	Variant      string    `json:"variant,omitempty"`
	Config       v1.Config `json:"config"`
	RootFS       rootFS    `json:"rootfs"`
}

type rootFS struct {
	Type    string   `json:"type"`
	DiffIDs []string `json:"diff_ids"`
}

type imageManifest struct {
	SchemaVersion int             `json:"schemaVersion"`
	MediaType     string          `json:"mediaType"`
	Config        ociDescriptor   `json:"config"`
	Layers        []ociDescriptor `json:"layers"`
}

// epoch is the fixed timestamp that keeps images reproducible.
const epoch = "1970-01-01T00:00:00Z"

func blobPath(dir, digest string) string { return layoutSource{dir}.blobPath(digest) }

// readLayoutManifest reads the manifest of the only image in an OCI layout.
func readLayoutManifest(dir string) (*v1.Manifest, error) {
	root, err := layoutSource{dir}.rootDigest()
	if err != nil {
		return nil, fmt.Errorf("read OCI layout %s: %w", dir, err)
	}
	text, err := os.ReadFile(blobPath(dir, root))
	if err != nil {
		return nil, err
	}
	return v1.ParseManifest(bytes.NewReader(text))
}

// CheckLayout checks that the blobs of a layout's image exist and have the sizes in its manifest. It detects
// an incomplete copy without reading the blobs. The layers of a [ReleaseLayout] may be absent.
func CheckLayout(dir string) error {
	manifest, err := readLayoutManifest(dir)
	if err != nil {
		return fmt.Errorf("check image in OCI layout %s: %w", dir, err)
	}
	if manifest.Config.Size == 0 {
		return nil // a multi-platform index is not checked, because the layout may omit some platforms
	}
	omitted, err := releasefile.Omitted(filepath.Join(dir, "blobs", "sha256"))
	if err != nil {
		return fmt.Errorf("check image in OCI layout %s: %w", dir, err)
	}
	for _, blob := range append(manifest.Layers, manifest.Config) {
		if _, ok := omitted[blob.Digest.Hex]; ok {
			continue
		}
		info, err := os.Stat(blobPath(dir, blob.Digest.String()))
		if err != nil {
			return fmt.Errorf("check image in OCI layout %s: %w", dir, err)
		}
		if info.Size() != blob.Size {
			return fmt.Errorf("incomplete image in OCI layout %s: blob %s has %d of its %d bytes", dir, blob.Digest, info.Size(), blob.Size)
		}
	}
	return nil
}

func createOCILayoutDir(dir string) error {
	return os.MkdirAll(filepath.Join(dir, "blobs", "sha256"), 0o755)
}

// writeLayoutMetadata writes the config, manifest and index of an image whose layers are already in the layout.
func writeLayoutMetadata(dir string, base v1.ConfigFile, config v1.Config, layers []imageLayer) (Image, error) {
	c := imageConfig{
		Created: epoch, Architecture: base.Architecture, OS: base.OS, Variant: base.Variant, Config: config,
		RootFS: rootFS{Type: "layers", DiffIDs: []string{}},
	}
	m := imageManifest{SchemaVersion: 2, MediaType: mediaTypeImage, Layers: []ociDescriptor{}}
	for _, layer := range layers {
		c.RootFS.DiffIDs = append(c.RootFS.DiffIDs, layer.diffID)
		m.Layers = append(m.Layers, layer.ociDescriptor)
	}
	var err error
	if m.Config, err = writeJSONBlob(dir, string(types.OCIConfigJSON), c); err != nil {
		return Image{}, err
	}
	root, err := writeJSONBlob(dir, mediaTypeImage, m)
	if err != nil {
		return Image{}, err
	}
	return Image{
		Digest: root.Digest, Size: root.Size, MediaType: mediaTypeImage,
		Platforms: []string{base.OS + "/" + base.Architecture},
	}, writeLayoutRoot(dir, root)
}

// writeLayoutRoot completes an OCI layout whose image or index is root.
func writeLayoutRoot(dir string, root ociDescriptor) error {
	index, err := json.Marshal(map[string]any{"schemaVersion": 2, "mediaType": mediaTypeIndex, "manifests": []ociDescriptor{root}})
	if err != nil {
		return err
	}
	if err := os.WriteFile(filepath.Join(dir, "index.json"), index, 0o644); err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(dir, "oci-layout"), []byte(`{"imageLayoutVersion":"1.0.0"}`), 0o644)
}

// writeJSONBlob stores a value as a blob of canonical JSON in the OCI layout in dir.
func writeJSONBlob(dir, mediaType string, document any) (ociDescriptor, error) {
	data, err := schema.Canonical(document)
	if err != nil {
		return ociDescriptor{}, err
	}
	d := ociDescriptor{MediaType: mediaType, Digest: schema.Digest(data), Size: int64(len(data))}
	return d, os.WriteFile(blobPath(dir, d.Digest), data, 0o644)
}

// ociLayerType converts a layer's media type to its OCI equivalent.
func ociLayerType(t types.MediaType) (string, error) {
	switch t {
	case types.OCILayer, types.OCIUncompressedLayer, types.OCILayerZStd:
		return string(t), nil
	case types.DockerLayer:
		return string(types.OCILayer), nil
	case types.DockerUncompressedLayer:
		return schema.MediaTypeTar, nil
	}
	return "", fmt.Errorf("unsupported base layer media type %q", t)
}

// splitPlatform splits "os/arch".
func splitPlatform(platform string) (v1.Platform, error) {
	os, arch, ok := strings.Cut(platform, "/")
	if !ok || os == "" || arch == "" {
		return v1.Platform{}, fmt.Errorf("platform %q must have the form os/arch", platform)
	}
	return v1.Platform{OS: os, Architecture: arch}, nil
}

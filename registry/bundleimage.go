package registry

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/types"

	"github.com/mesh-control/mesh/schema"
)

// BundleImage describes a container image made by adding a bundle's tar file as a layer on top of a base
// image. The added layer is not compressed, so it has the same digest as the bundle.
type BundleImage struct {
	Layer      string // path of the bundle's tar file
	Digest     string // digest of the tar file at Layer
	Size       int64
	Platform   string // "os/arch"
	Base       string // reference of the base image; "" means scratch
	Entrypoint []string

	// If OmitLayer is set, base image layers that the mesh's registry already has are left out of the OCI
	// layout and passed to OmitLayer. The caller must add them with [Client.LinkBlob] before pushing.
	OmitLayer func(StoredBlob)

	BaseLayer  []byte   // optional uncompressed tar to add as a layer under the bundle's layer
	WorkingDir string   // empty keeps the base image's working directory
	Env        []string // environment variables, which override those of the base image
	Path       []string // directories to prepend to PATH

	// StoredLayer, if set, is like BaseLayer for a tar that the registry already has. It requires OmitLayer.
	StoredLayer StoredBlob

	// SharedLayer, if set, is the digest of a layer of SharedFrom to add above the base image. It requires OmitLayer.
	SharedLayer string
	SharedFrom  StoredImage

	// Dependencies, if it has a digest, is the layer directly under the bundle's.
	Dependencies TarFile
}

// TarFile is an uncompressed layer.
type TarFile struct {
	Path   string // empty if the repository that the image is pushed to already has the layer
	Digest string
	Size   int64
}

// BundleImage writes the image as an OCI layout into dir, for [Client.PushImageLayout]. The result is
// reproducible: the same bundle and base always produce the same image.
func (c *Client) BundleImage(ctx context.Context, dir string, b BundleImage) (Image, error) {
	if err := createOCILayoutDir(dir); err != nil {
		return Image{}, err
	}
	platform, err := splitPlatform(b.Platform)
	if err != nil {
		return Image{}, err
	}
	base := v1.ConfigFile{OS: platform.OS, Architecture: platform.Architecture}
	var layers []imageLayer
	if b.Base != "" {
		found, err := c.resolveBaseImage(ctx, b.Base, platform)
		if err != nil {
			return Image{}, fmt.Errorf("resolve base image %s: %w", b.Base, err)
		}
		base = found.config
		if layers, err = found.copyLayersToLayout(ctx, dir, b.OmitLayer); err != nil {
			return Image{}, fmt.Errorf("copy the layers of base image %s: %w", b.Base, err)
		}
	}
	if b.SharedLayer != "" {
		layer, blob, err := b.SharedFrom.findLayer(b.SharedLayer)
		if err != nil {
			return Image{}, fmt.Errorf("read the shared layer %s: %w", b.SharedLayer, err)
		}
		b.OmitLayer(blob)
		layers = append(layers, layer)
	}
	if b.StoredLayer.Digest != "" {
		b.OmitLayer(b.StoredLayer)
		layers = append(layers, tarLayer(b.StoredLayer.Digest, b.StoredLayer.Size))
	}
	if b.BaseLayer != nil {
		digest := schema.Digest(b.BaseLayer)
		if err := os.WriteFile(blobPath(dir, digest), b.BaseLayer, 0o644); err != nil {
			return Image{}, err
		}
		layers = append(layers, tarLayer(digest, int64(len(b.BaseLayer))))
	}
	if b.Dependencies.Digest != "" {
		layers = append(layers, tarLayer(b.Dependencies.Digest, b.Dependencies.Size))
	}
	if b.Dependencies.Path != "" {
		if err := os.Link(b.Dependencies.Path, blobPath(dir, b.Dependencies.Digest)); err != nil && !os.IsExist(err) {
			return Image{}, err
		}
	}
	if err := os.Link(b.Layer, blobPath(dir, b.Digest)); err != nil && !os.IsExist(err) {
		return Image{}, err
	}
	return writeLayoutMetadata(dir, base, b.applyToConfig(withoutEngineMetadata(base.Config)), append(layers, tarLayer(b.Digest, b.Size)))
}

func (s StoredImage) findLayer(digest string) (imageLayer, StoredBlob, error) {
	manifest, manifestErr := v1.ParseManifest(bytes.NewReader(s.Manifest))
	config, configErr := v1.ParseConfigFile(bytes.NewReader(s.Config))
	if err := cmp.Or(manifestErr, configErr); err != nil {
		return imageLayer{}, StoredBlob{}, err
	}
	i := slices.IndexFunc(s.Layers, func(layer StoredBlob) bool { return layer.Digest == digest })
	if i < 0 || i >= min(len(manifest.Layers), len(config.RootFS.DiffIDs)) {
		return imageLayer{}, StoredBlob{}, errors.New("the image has no such layer")
	}
	mediaType, err := ociLayerType(manifest.Layers[i].MediaType)
	if err != nil {
		return imageLayer{}, StoredBlob{}, err
	}
	descriptor := ociDescriptor{MediaType: mediaType, Digest: digest, Size: s.Layers[i].Size}
	return imageLayer{ociDescriptor: descriptor, diffID: config.RootFS.DiffIDs[i].String()}, s.Layers[i], nil
}

func tarLayer(digest string, size int64) imageLayer {
	return imageLayer{ociDescriptor: ociDescriptor{MediaType: schema.MediaTypeTar, Digest: digest, Size: size}, diffID: digest}
}

// applyToConfig applies the bundle's start command and environment to the base's configuration.
func (b BundleImage) applyToConfig(config v1.Config) v1.Config {
	config.Entrypoint, config.Cmd, config.WorkingDir = b.Entrypoint, nil, cmp.Or(b.WorkingDir, config.WorkingDir)
	env := slices.Clone(b.Env)
	if len(b.Path) > 0 {
		search := "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
		for _, variable := range config.Env {
			if value, ok := strings.CutPrefix(variable, "PATH="); ok {
				search = value
			}
		}
		env = append(env, "PATH="+strings.Join(b.Path, ":")+":"+search)
	}
	for _, variable := range env {
		name, _, _ := strings.Cut(variable, "=")
		config.Env = append(slices.DeleteFunc(config.Env, func(old string) bool { return strings.HasPrefix(old, name+"=") }), variable)
	}
	return config
}

// baseImage is a single-platform image used as the base of another.
type baseImage struct {
	source    imageReader
	manifest  *v1.Manifest
	config    v1.ConfigFile
	rawConfig []byte
	digest    string // digest of the image, or of the index it was selected from
}

// resolveBaseImage loads an imported, external or mesh-built image for one platform.
func (c *Client) resolveBaseImage(ctx context.Context, reference string, platform v1.Platform) (*baseImage, error) {
	r, err := ParseReference(reference)
	if err != nil {
		return nil, permanentError{err}
	}
	from, root, err := c.findImage(ctx, r)
	if err != nil {
		return nil, err
	}
	return c.loadBaseImage(ctx, from, root, platform)
}

// readPlatformManifest returns the manifest for one platform of an index.
func readPlatformManifest(ctx context.Context, from imageReader, root rawManifest, platform v1.Platform) (rawManifest, error) {
	index, err := v1.ParseIndexManifest(bytes.NewReader(root.data))
	if err != nil {
		return rawManifest{}, err
	}
	for _, m := range index.Manifests {
		if m.Platform == nil || m.Platform.OS != platform.OS || m.Platform.Architecture != platform.Architecture {
			continue
		}
		found, err := from.getRawManifest(ctx, m.Digest.String())
		if err == nil && found.digest() != m.Digest.String() {
			err = ErrDigest
		}
		return found, err
	}
	return rawManifest{}, fmt.Errorf("image has no platform %s/%s", platform.OS, platform.Architecture)
}

func (c *Client) loadBaseImage(ctx context.Context, from imageReader, root rawManifest, platform v1.Platform) (*baseImage, error) {
	digest := root.digest()
	if types.MediaType(root.mediaType).IsIndex() {
		var err error
		if root, err = readPlatformManifest(ctx, from, root, platform); err != nil {
			return nil, err
		}
	}
	manifest, err := v1.ParseManifest(bytes.NewReader(root.data))
	if err != nil {
		return nil, err
	}
	b := &baseImage{source: from, manifest: manifest, digest: digest}
	err = c.retry(ctx, func() error {
		body, err := from.openBlob(ctx, manifest.Config.Digest.String(), manifest.Config.Size)
		if err != nil {
			return err
		}
		defer body.Close()
		b.rawConfig, err = io.ReadAll(io.LimitReader(body, MaxDocument))
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("read image config: %w", err)
	}
	config, err := v1.ParseConfigFile(bytes.NewReader(b.rawConfig))
	if err != nil {
		return nil, fmt.Errorf("read image config: %w", err)
	}
	if len(config.RootFS.DiffIDs) != len(manifest.Layers) {
		return nil, fmt.Errorf("image config lists %d layers, but the manifest lists %d", len(config.RootFS.DiffIDs), len(manifest.Layers))
	}
	b.config = *config
	return b, nil
}

func (b *baseImage) copyLayer(ctx context.Context, dir string, layer v1.Descriptor) error {
	body, err := b.source.openBlob(ctx, layer.Digest.String(), layer.Size)
	if err != nil {
		return err
	}
	return copyToFileAndClose(blobPath(dir, layer.Digest.String()), body)
}

// copyLayersToLayout copies the base image's layers into the OCI layout in dir.
//
// If onOmittedLayer is not nil, layers that are already in the mesh's registry are not copied. Instead,
// onOmittedLayer is called with the location of each.
func (b *baseImage) copyLayersToLayout(ctx context.Context, dir string, onOmittedLayer func(StoredBlob)) ([]imageLayer, error) {
	var layers []imageLayer
	for i, l := range b.manifest.Layers {
		mediaType, err := ociLayerType(l.MediaType)
		if err != nil {
			return nil, err
		}
		if local, ok := b.source.(meshSource); ok && onOmittedLayer != nil {
			onOmittedLayer(StoredBlob{Repository: local.repository, Digest: l.Digest.String(), Size: l.Size})
		} else if err := b.copyLayer(ctx, dir, l); err != nil {
			return nil, fmt.Errorf("read layer %s of the base image: %w", l.Digest, err)
		}
		layers = append(layers, imageLayer{
			ociDescriptor: ociDescriptor{MediaType: mediaType, Digest: l.Digest.String(), Size: l.Size},
			diffID:        b.config.RootFS.DiffIDs[i].String(),
		})
	}
	return layers, nil
}

func copyToFileAndClose(name string, body io.ReadCloser) error {
	defer body.Close()
	f, err := os.Create(name)
	if err != nil {
		return err
	}
	if _, err := io.Copy(f, body); err != nil {
		f.Close()
		return err
	}
	return f.Close()
}

// BuilderLabel names the builder that created a container, volume or image in Docker or Podman.
const BuilderLabel = "mesh.builder"

// buildahLabel is on every image that Podman built.
const buildahLabel = "io.buildah.version"

// withoutEngineMetadata removes the fields and labels that container engines add to an image config.
func withoutEngineMetadata(config v1.Config) v1.Config {
	config.Hostname, config.Domainname, config.Image, config.ArgsEscaped = "", "", "", false
	config.Labels = maps.Clone(config.Labels) // do not modify the caller's map
	for _, label := range []string{buildahLabel, BuilderLabel} {
		delete(config.Labels, label)
	}
	return config
}

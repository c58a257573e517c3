package registry

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"slices"

	"github.com/mesh-control/mesh/internal/input"
	"github.com/mesh-control/mesh/schema"
)

// Layer is the blob of an archive or bundle.
type Layer struct {
	Artifact  string // the name from [schema.Built.Files]
	Digest    string
	Size      int64
	MediaType string
	Open      func() (io.ReadCloser, error) // must return the same bytes each time
}

// ManifestRepository returns the repository for a module's manifests and blobs.
func ManifestRepository(module string) string { return "modules/" + module }

// ImageRepository returns the repository for the images of a module's artifact.
func ImageRepository(module, artifact string) string { return "modules/" + module + "/" + artifact }

// ociManifest is an OCI image manifest (image-spec 1.1) used as an artifact.
type ociManifest struct {
	SchemaVersion int               `json:"schemaVersion"`
	MediaType     string            `json:"mediaType"`
	ArtifactType  string            `json:"artifactType"`
	Config        ociDescriptor     `json:"config"`
	Layers        []ociDescriptor   `json:"layers"`
	Subject       *ociDescriptor    `json:"subject,omitempty"`
	Annotations   map[string]string `json:"annotations,omitempty"`
}

type ociDescriptor struct {
	MediaType    string            `json:"mediaType"`
	Digest       string            `json:"digest"`
	Size         int64             `json:"size"`
	ArtifactType string            `json:"artifactType,omitempty"` // set only if the descriptor is an entry of an OCI index
	Annotations  map[string]string `json:"annotations,omitempty"`
}

// The placeholder layer of an artifact without layers (image-spec, "Guidance for an Empty Descriptor").
const (
	emptyType = "application/vnd.oci.empty.v1+json"
	emptyBody = "{}"
)

var emptyDescriptor = ociDescriptor{MediaType: emptyType, Digest: schema.Digest([]byte(emptyBody)), Size: int64(len(emptyBody))}

// PublishManifest publishes a built module and returns its digest. The same manifest and layers always give
// the same digest.
//
// It first uploads the blobs and checks that the referenced images exist. It then pushes the manifest,
// verifies it, and tags it as the module's newest.
//
// The optional attach callback must succeed before the manifest is pushed, so a published manifest always has
// its attachments.
func (c *Client) PublishManifest(
	ctx context.Context, manifest schema.Manifest, layers []Layer, attach func(context.Context, Subject) error,
) (string, error) {
	digest, err := c.uploadLayersAndManifest(ctx, manifest, layers, attach, NewestTag)
	if err != nil {
		return "", fmt.Errorf("publish module %s: %w", manifest.Module, err)
	}
	return digest, nil
}

// PublishCandidate is like [Client.PublishManifest], but does not move the module's [NewestTag].
func (c *Client) PublishCandidate(
	ctx context.Context, manifest schema.Manifest, layers []Layer, attach func(context.Context, Subject) error,
) (string, error) {
	digest, err := c.uploadLayersAndManifest(ctx, manifest, layers, attach)
	if err != nil {
		return "", fmt.Errorf("publish module %s: %w", manifest.Module, err)
	}
	return digest, nil
}

func (c *Client) uploadLayersAndManifest(
	ctx context.Context, manifest schema.Manifest, layers []Layer, attach func(context.Context, Subject) error, tags ...string,
) (string, error) {
	repository := ManifestRepository(manifest.Module)
	if !IsRepository(repository) || manifest.Module == "" {
		return "", permanentError{fmt.Errorf("invalid module name %q", manifest.Module)}
	}
	config, err := schema.Canonical(manifest)
	if err != nil {
		return "", err
	}
	if err := checkLayersMatchArtifacts(manifest, layers); err != nil {
		return "", err
	}
	if err := c.uploadBlobs(ctx, repository, config, layers); err != nil {
		return "", err
	}
	if err := c.checkImagesExist(ctx, manifest); err != nil {
		return "", err
	}
	d, err := buildOCIManifest(config, layers)
	if err != nil {
		return "", err
	}
	if attach != nil {
		if err := attach(ctx, Subject{Repository: repository, Digest: d.digest(), Size: int64(len(d.data))}); err != nil {
			return "", err
		}
	}
	for _, tag := range append([]string{ContentTag(d.digest())}, tags...) {
		if err := c.putManifest(ctx, repository, tag, d); err != nil {
			return "", err
		}
	}
	return d.digest(), nil
}

func (c *Client) uploadBlobs(ctx context.Context, repository string, config []byte, layers []Layer) error {
	uploads, ctx := newUploadGroup(ctx)
	for _, layer := range layers {
		uploads.Go(func() error {
			if err := c.PushBlob(ctx, repository, layer.Digest, layer.Size, layer.Open); err != nil {
				return fmt.Errorf("upload artifact %s: %w", layer.Artifact, err)
			}
			return nil
		})
	}
	for _, text := range [][]byte{config, []byte(emptyBody)} {
		uploads.Go(func() error { return c.pushBytes(ctx, repository, text) })
	}
	return uploads.Wait()
}

// checkLayersMatchArtifacts checks that layers matches the manifest's archives and bundles exactly.
func checkLayersMatchArtifacts(manifest schema.Manifest, layers []Layer) error {
	want := map[string]string{}
	for name, built := range manifest.Artifacts {
		if built.Kind == schema.KindArchive || built.Kind == schema.KindBundle {
			for _, file := range built.Files(name) {
				want[file.Name] = file.Digest
			}
		}
	}
	for _, layer := range layers {
		if want[layer.Artifact] != layer.Digest {
			return permanentError{fmt.Errorf("layer %q has digest %s, but the manifest specifies %q", layer.Artifact, layer.Digest, want[layer.Artifact])}
		}
		delete(want, layer.Artifact)
	}
	for _, name := range slices.Sorted(maps.Keys(want)) {
		return permanentError{fmt.Errorf("artifact %q has no layer", name)}
	}
	return nil
}

func (c *Client) checkImagesExist(ctx context.Context, manifest schema.Manifest) error {
	for _, name := range slices.Sorted(maps.Keys(manifest.Artifacts)) {
		image := imageDigest(manifest.Artifacts[name])
		if image == "" {
			continue
		}
		if err := c.Resolve(ctx, ImageRepository(manifest.Module, name), image); err != nil {
			return fmt.Errorf("check that the image for artifact %s was pushed: %w", name, err)
		}
	}
	return nil
}

// imageDigest returns the digest of an artifact's image, or "" if it has none.
func imageDigest(built schema.Built) string {
	if built.Kind == schema.KindImage || built.Kind == schema.KindUpstream {
		return built.Digest
	}
	return built.Image
}

// buildOCIManifest wraps a Mesh module manifest, given as config, and its layers in an OCI manifest.
func buildOCIManifest(config []byte, layers []Layer) (rawManifest, error) {
	m := ociManifest{
		SchemaVersion: 2, MediaType: mediaTypeImage, ArtifactType: schema.MediaTypeManifest,
		Config: ociDescriptor{MediaType: schema.MediaTypeConfig, Digest: schema.Digest(config), Size: int64(len(config))},
	}
	sorted := slices.SortedFunc(slices.Values(layers), func(a, b Layer) int { return bytes.Compare([]byte(a.Artifact), []byte(b.Artifact)) })
	for _, layer := range sorted {
		m.Layers = append(m.Layers, ociDescriptor{
			MediaType: layer.MediaType, Digest: layer.Digest, Size: layer.Size,
			Annotations: map[string]string{titleAnnotation: layer.Artifact},
		})
	}
	if len(m.Layers) == 0 {
		m.Layers = []ociDescriptor{emptyDescriptor}
	}
	data, err := schema.Canonical(m)
	return rawManifest{mediaType: mediaTypeImage, data: data}, err
}

// Manifest reads and verifies the published manifest with the given digest.
func (c *Client) Manifest(ctx context.Context, module, digest string) (schema.Manifest, error) {
	manifest, err := c.readManifest(ctx, module, digest)
	if err != nil {
		return schema.Manifest{}, fmt.Errorf("read manifest %s@%s: %w", module, digest, err)
	}
	return *manifest, nil
}

func (c *Client) readManifest(ctx context.Context, module, digest string) (*schema.Manifest, error) {
	repository := ManifestRepository(module)
	if err := checkRepoAndDigest(repository, digest); err != nil {
		return nil, err
	}
	d, err := c.getRawManifest(ctx, repository, digest)
	if err != nil {
		return nil, err
	}
	var m ociManifest
	if err := json.Unmarshal(d.data, &m); err != nil {
		return nil, err
	}
	if m.ArtifactType != schema.MediaTypeManifest || m.Config.MediaType != schema.MediaTypeConfig || m.Config.Size > MaxDocument {
		return nil, fmt.Errorf("not a module manifest: artifact type %q, config type %q", m.ArtifactType, m.Config.MediaType)
	}
	body, _, err := c.Blob(ctx, repository, m.Config.Digest)
	if err != nil {
		return nil, err
	}
	defer body.Close()
	config, err := input.Read(body, repository+"@"+digest, MaxDocument)
	if err != nil {
		return nil, err
	}
	manifest, err := schema.ParseManifest(repository+"@"+digest, config)
	if err != nil {
		return nil, err
	}
	if manifest.Module != module {
		return nil, fmt.Errorf("manifest belongs to module %q", manifest.Module)
	}
	return manifest, nil
}

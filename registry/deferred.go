package registry

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"path"
	"strings"

	"github.com/google/go-containerregistry/pkg/v1/types"

	"github.com/mesh-control/mesh/internal/install/releasefile"
)

// A placeholder is an OCI artifact whose two layers are a deferred image's manifest and config.
const (
	mediaTypePlaceholder = "application/vnd.mesh.deferred-image.v1+json"
	releaseAnnotation    = "mesh.release-url"
	deferredTagPrefix    = "deferred-"
)

// deferredTag returns the tag that finds a placeholder by its image's digest.
func deferredTag(digest string) string {
	return deferredTagPrefix + strings.TrimPrefix(digest, "sha256:")
}

func isDeferredTag(tag string) bool {
	hex, ok := strings.CutPrefix(tag, deferredTagPrefix)
	return ok && IsDigest("sha256:"+hex)
}

func parsePlaceholder(d rawManifest) (m ociManifest, ok bool) {
	ok = json.Unmarshal(d.data, &m) == nil && m.ArtifactType == mediaTypePlaceholder && len(m.Layers) == 2
	return m, ok
}

// ReleaseLayout is an OCI layout of one platform's image, whose layers are files of a Mesh release.
type ReleaseLayout struct {
	Dir string
	URL string // of the release's directory
	// Defer leaves the download to the first build that uses the image. It has no effect on a name that has
	// images of several platforms.
	Defer bool
}

// PushReleaseLayout is like [Client.PushLayoutPlatform] for a layout without its layers.
func (c *Client) PushReleaseLayout(ctx context.Context, layout ReleaseLayout, reference string) error {
	r, err := ParseMappingName(reference)
	if err != nil {
		return err
	}
	old, err := c.getRawManifest(ctx, r.CarriedRepository(), r.Tag)
	if err != nil && !NotFound(err) {
		return fmt.Errorf("import image %s: %w", reference, err)
	}
	if layout.Defer && !types.MediaType(old.mediaType).IsIndex() {
		if err := c.pushPlaceholder(ctx, layout, r); err != nil {
			return fmt.Errorf("import image %s: %w", reference, err)
		}
		return nil
	}
	manifest, err := readLayoutManifest(layout.Dir)
	if err != nil {
		return err
	}
	for _, layer := range manifest.Layers {
		link := releasefile.Link{Release: layout.URL, Digest: layer.Digest.String(), Size: layer.Size}
		open := func() (io.ReadCloser, error) { return c.openReleaseFile(ctx, r, link) }
		if err := c.PushBlob(ctx, r.CarriedRepository(), link.Digest, link.Size, open); err != nil {
			return downloadError(r, err)
		}
	}
	return c.PushLayoutPlatform(ctx, layout.Dir, reference)
}

func (c *Client) pushPlaceholder(ctx context.Context, layout ReleaseLayout, r Reference) error {
	image, err := describeLayoutImage(layout.Dir)
	if err != nil {
		return err
	}
	manifest, err := readLayoutManifest(layout.Dir)
	if err != nil {
		return err
	}
	empty := rawManifest{mediaType: emptyType, data: []byte("{}")}
	placeholder := ociManifest{
		SchemaVersion: 2, MediaType: mediaTypeImage, ArtifactType: mediaTypePlaceholder, Config: empty.descriptor(),
		Layers: []ociDescriptor{
			{MediaType: mediaTypePlaceholder, Digest: image.Digest, Size: image.Size},
			{MediaType: mediaTypePlaceholder, Digest: manifest.Config.Digest.String(), Size: manifest.Config.Size},
		},
		Annotations: map[string]string{releaseAnnotation: layout.URL},
	}
	repository := r.CarriedRepository()
	openEmpty := func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(empty.data)), nil }
	if err := c.PushBlob(ctx, repository, empty.digest(), placeholder.Config.Size, openEmpty); err != nil {
		return err
	}
	for _, blob := range placeholder.Layers {
		if err := c.copyBlob(ctx, layoutSource{layout.Dir}, repository, blob.Digest, blob.Size); err != nil {
			return err
		}
	}
	document := rawManifest{mediaType: mediaTypeImage}
	if document.data, err = json.Marshal(placeholder); err != nil {
		return err
	}
	for _, tag := range []string{ContentTag(document.digest()), deferredTag(image.Digest), r.Tag} {
		if err := c.putManifest(ctx, repository, tag, document); err != nil {
			return err
		}
	}
	return nil
}

// findImportedImage looks up an imported image. For a deferred one, it returns the image's own manifest and a [deferredSource].
func (c *Client) findImportedImage(ctx context.Context, r Reference) (imageReader, rawManifest, error) {
	mapped := meshSource{client: c, repository: r.CarriedRepository()}
	root, err := mapped.getRawManifest(ctx, r.digestOrTag())
	if NotFound(err) && r.Digest != "" {
		root, err = mapped.getRawManifest(ctx, deferredTag(r.Digest))
	}
	if err != nil {
		return nil, rawManifest{}, err
	}
	var from imageReader = mapped
	if placeholder, ok := parsePlaceholder(root); ok {
		digest := placeholder.Layers[0].Digest
		if root, err = mapped.getRawManifest(ctx, digest); NotFound(err) { // a complete package may have supplied the image
			from = deferredSource{mapped: mapped, name: r, placeholder: placeholder}
			root, err = from.getRawManifest(ctx, digest)
		}
		if err != nil {
			return nil, rawManifest{}, err
		}
	}
	if r.Digest != "" && root.digest() != r.Digest {
		return nil, rawManifest{}, fmt.Errorf("%w: wanted %s, got %s", ErrDigest, r.Digest, root.digest())
	}
	return from, root, nil
}

// deferredSource reads an image's manifest and config from its placeholder, and its layers from the release.
type deferredSource struct {
	mapped      meshSource
	name        Reference
	placeholder ociManifest
}

func (s deferredSource) getRawManifest(ctx context.Context, digest string) (rawManifest, error) {
	return s.mapped.client.readManifestBlob(ctx, s.mapped.repository, digest)
}

func (s deferredSource) openBlob(ctx context.Context, digest string, size int64) (io.ReadCloser, error) {
	if digest == s.placeholder.Layers[1].Digest {
		return s.mapped.openBlob(ctx, digest, size)
	}
	return s.mapped.client.openReleaseFile(ctx, s.name, releasefile.Link{Release: s.placeholder.Annotations[releaseAnnotation], Digest: digest, Size: size})
}

// download copies the image into [UpstreamRepository], unless it is there, and returns a reader of the copy.
func (s deferredSource) download(ctx context.Context, root rawManifest) (imageReader, error) {
	if _, err := s.mapped.client.cacheUpstreamImage(ctx, s, root, nil); err != nil {
		return nil, downloadError(s.name, err)
	}
	// Retention spares the last download of each image for its tag.
	err := s.mapped.client.putManifest(ctx, UpstreamRepository, "release-"+path.Base(s.name.Path), root)
	return meshSource{client: s.mapped.client, repository: UpstreamRepository}, err
}

func (c *Client) openReleaseFile(ctx context.Context, image Reference, link releasefile.Link) (io.ReadCloser, error) {
	session := upstreamSessionFromContext(ctx)
	body, err := link.Open(ctx, c.external.transport)
	if err == nil {
		session.logOncef("downloading %s/%s (%d MB) from %s", image.Host, image.Path, link.Size/1e6, link.Release)
	} else if !errors.Is(err, releasefile.ErrUnusable) {
		session.logOncef("warning: cannot download from %s; retrying", link.Release)
	}
	return body, err
}

func downloadError(image Reference, err error) error {
	return fmt.Errorf("download %s/%s from Mesh's release: %w; %s", image.Host, image.Path, err, releasefile.Remedy)
}

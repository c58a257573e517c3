package registry

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"strings"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/types"
)

// StoredImage is a single-platform image in the mesh's registry.
type StoredImage struct {
	Manifest, Config []byte
	Layers           []StoredBlob
}

// StoredBlob locates a blob in the mesh's registry.
type StoredBlob struct {
	Repository, Digest string
	Size               int64
}

// ReadImage reads an image's manifest and config. From an index it selects the given platform.
func (c *Client) ReadImage(ctx context.Context, repository, digest, platform string) (StoredImage, error) {
	manifest, err := c.getRawManifest(ctx, repository, digest)
	if err == nil && types.MediaType(manifest.mediaType).IsIndex() {
		if digest, err = selectPlatform(manifest, platform); err == nil {
			manifest, err = c.getRawManifest(ctx, repository, digest)
		}
	}
	if err != nil {
		return StoredImage{}, err
	}
	found, err := c.loadBaseImage(ctx, meshSource{client: c, repository: repository}, manifest, v1.Platform{})
	if err != nil {
		return StoredImage{}, err
	}
	image := StoredImage{Manifest: manifest.data, Config: found.rawConfig}
	for _, layer := range found.manifest.Layers {
		image.Layers = append(image.Layers, StoredBlob{Repository: repository, Digest: layer.Digest.String(), Size: layer.Size})
	}
	return image, nil
}

// selectPlatform returns the digest of an index's image for a platform, preferring the exact variant.
func selectPlatform(d rawManifest, platform string) (string, error) {
	index, err := v1.ParseIndexManifest(bytes.NewReader(d.data))
	if err != nil {
		return "", err
	}
	var fallback string
	for _, child := range index.Manifests {
		if child.Platform == nil {
			continue
		}
		switch has := child.Platform.String(); {
		case has == platform:
			return child.Digest.String(), nil
		case strings.HasPrefix(has, platform+"/"), strings.HasPrefix(platform, has+"/"):
			fallback = cmp.Or(fallback, child.Digest.String())
		}
	}
	if fallback == "" {
		return "", fmt.Errorf("image has no platform %s", platform)
	}
	return fallback, nil
}

// LinkBlob makes a stored blob available in another repository. It copies the bytes only if the
// registry refuses to mount them.
func (c *Client) LinkBlob(ctx context.Context, repository string, blob StoredBlob) error {
	if found, err := c.HasBlob(ctx, repository, blob.Digest); err == nil && found {
		return nil
	}
	if mounted, err := c.MountBlob(ctx, repository, blob.Digest, blob.Repository); err == nil && mounted {
		return nil
	}
	return c.PushBlob(ctx, repository, blob.Digest, blob.Size, func() (io.ReadCloser, error) {
		body, _, err := c.Blob(ctx, blob.Repository, blob.Digest)
		return body, err
	})
}

package registry

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/google/go-containerregistry/pkg/v1/types"
)

// ErrNoPlatform is returned by [Client.Pin] for an image that lacks the platform.
var ErrNoPlatform = errors.New("image has no platform")

// Pin resolves an image reference to a fixed digest, so that all builders use the same image. The first call
// for a reference and platform copies the image into repository. Later calls return that copy, even if the
// upstream tag has moved.
func (c *Client) Pin(ctx context.Context, reference, platform, repository string) (Image, error) {
	sum := sha256.Sum256([]byte(platform + " " + reference))
	tag := fmt.Sprintf("pin-%x", sum[:16])
	found, err := c.getRawManifest(ctx, repository, tag)
	if err == nil {
		return Image{Digest: found.digest(), Size: int64(len(found.data)), MediaType: found.mediaType, Platforms: []string{platform}}, nil
	}
	if !NotFound(err) {
		return Image{}, fmt.Errorf("look up pinned image %s: %w", reference, err)
	}
	image, err := c.copyPlatformImage(ctx, reference, platform, copyTarget{repository: repository, tag: tag})
	if err != nil {
		return Image{}, fmt.Errorf("pin image %s: %w", reference, err)
	}
	return image, nil
}

func (c *Client) copyPlatformImage(ctx context.Context, reference, platform string, to copyTarget) (Image, error) {
	r, err := ParseReference(reference)
	if err != nil {
		return Image{}, permanentError{err}
	}
	from, root, err := c.findImage(ctx, r)
	if err != nil {
		return Image{}, err
	}
	if local, carried := from.(meshSource); carried {
		to.mountFrom = local.repository
	}
	offered, err := c.listPlatforms(ctx, from, root)
	if err != nil {
		return Image{}, err
	}
	if len(offered) > 0 && !slices.Contains(offered, platform) {
		return Image{}, fmt.Errorf("%w %s, only %s", ErrNoPlatform, platform, strings.Join(offered, ", "))
	}
	// For a multi-platform image, pin the OCI manifest of the requested platform, because the upstream
	// registry knows that digest. Trimming the image index to one platform would create a digest that
	// upstream does not have.
	if types.MediaType(root.mediaType).IsIndex() {
		wanted, err := splitPlatform(platform)
		if err != nil {
			return Image{}, err
		}
		if root, err = readPlatformManifest(ctx, from, root, wanted); err != nil {
			return Image{}, err
		}
	}
	return c.copyImage(ctx, from, root.digest(), to)
}

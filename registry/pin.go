package registry

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/google/go-containerregistry/pkg/v1/types"
)

// ToolchainRepositoryPrefix, followed by a language, is the repository in which builders pin toolchain images.
const ToolchainRepositoryPrefix = "modules/builder/toolchain-"

// ErrNoPlatform is returned by [Client.Pin] for an image that lacks the platform.
var ErrNoPlatform = errors.New("image has no platform")

// Pin resolves an image reference to a fixed digest. The first call for a reference and platform copies the image
// into repository. Later calls return that copy, even if the upstream tag has moved, until [Client.Repin] replaces it.
// An image under a trust rule is always resolved again, because the copy lacks the index that was signed.
func (c *Client) Pin(ctx context.Context, reference, platform, repository string) (Image, error) {
	tag := pinTag(reference, platform)
	found, err := c.getRawManifest(ctx, repository, tag)
	r, _ := ParseReference(reference) // copyPlatformImage reports the error
	if err == nil && !upstreamSessionFromContext(ctx).isRestricted(r) {
		allowCopy(ctx, found.digest())
		return Image{Digest: found.digest(), Size: int64(len(found.data)), MediaType: found.mediaType, Platforms: []string{platform}}, nil
	}
	if err != nil && !NotFound(err) {
		return Image{}, fmt.Errorf("look up pinned image %s: %w", reference, err)
	}
	image, err := c.copyPlatformImage(ctx, reference, platform, copyTarget{repository: repository, tag: tag})
	if err != nil {
		return Image{}, fmt.Errorf("pin image %s: %w", reference, err)
	}
	return image, nil
}

func pinTag(reference, platform string) string {
	sum := sha256.Sum256([]byte(platform + " " + reference))
	return fmt.Sprintf("pin-%x", sum[:16])
}

// Repin copies one platform of the image with the given digest into repository, and makes [Client.Pin] return it for
// reference. Retention deletes the replaced copy. The whole image stays available by digest while a build refers to it.
//
// The pin does not move back to a digest from [UpstreamOptions.Digests].
func (c *Client) Repin(ctx context.Context, reference, digest, platform, repository string) (Image, error) {
	r, err := ParseReference(reference)
	if err != nil {
		return Image{}, permanentError{err}
	}
	to := copyTarget{repository: repository}
	if upstreamSessionFromContext(ctx).withRecordedDigest(r) == r {
		to.tag = pinTag(reference, platform)
	}
	exact := r.Host + "/" + r.Path + "@" + digest
	// KeepBase fails for a missing platform too, but only the copy below returns ErrNoPlatform.
	kept, keepErr := c.KeepBase(ctx, exact, []string{platform})
	to.mountFrom = kept.Repository
	image, err := c.copyPlatformImage(ctx, exact, platform, to)
	if err = cmp.Or(err, keepErr); err != nil {
		return Image{}, fmt.Errorf("pin image %s: %w", reference, err)
	}
	return image, nil
}

func (c *Client) copyPlatformImage(ctx context.Context, reference, platform string, to copyTarget) (Image, error) {
	r, err := ParseReference(reference)
	if err != nil {
		return Image{}, permanentError{err}
	}
	from, root, err := c.findTrustedImage(ctx, r)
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
	allowCopy(ctx, root.digest())
	return c.copyImage(ctx, from, root.digest(), to)
}

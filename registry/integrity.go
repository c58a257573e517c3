package registry

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/schema"
)

// MissingContent checks that the registry has an OCI manifest or index and everything it references. For a
// module manifest, that includes the module's images. It returns each missing item as "repository@digest".
// Blobs are not downloaded; only their sizes are checked.
func (c *Client) MissingContent(ctx context.Context, repository, digest string) ([]string, error) {
	content, err := c.Content(ctx, repository, digest)
	if NotFound(err) {
		return []string{repository + "@" + digest}, nil
	}
	if err != nil {
		return nil, err
	}
	var missing []string
	for _, blob := range content.Blobs {
		exists, err := c.blobExists(ctx, repository, blob)
		if err != nil {
			return nil, fmt.Errorf("check that the blobs of manifest %s@%s exist: %w", repository, digest, err)
		}
		if !exists {
			missing = append(missing, repository+"@"+blob.Digest)
		}
	}
	checkChild := func(repository, digest string) error {
		more, err := c.MissingContent(ctx, repository, digest)
		if err != nil {
			return err
		}
		missing = append(missing, more...)
		return nil
	}
	for _, child := range content.Children {
		if err := checkChild(repository, child); err != nil {
			return nil, err
		}
	}
	if content.ArtifactType == schema.MediaTypeManifest && len(missing) == 0 {
		manifest, err := c.Manifest(ctx, strings.TrimPrefix(repository, ManifestRepository("")), digest)
		if err != nil {
			return nil, err
		}
		for _, name := range slices.Sorted(maps.Keys(manifest.Artifacts)) {
			if image := imageDigest(manifest.Artifacts[name]); image != "" {
				if err := checkChild(ImageRepository(manifest.Module, name), image); err != nil {
					return nil, err
				}
			}
		}
	}
	return missing, nil
}

package registry

import (
	"context"
	"fmt"
	"regexp"
	"strings"

	"github.com/mesh-control/mesh/schema"
)

// Mapping is an image name that resolves to an image imported into the mesh's registry, instead of to an
// external registry.
type Mapping struct {
	Name   string // such as docker.io/library/postgres:15
	Digest string
}

const carriedPrefix = "carried/"

// ParseMappingName parses the name for an imported image, such as "postgres:15". A missing tag means latest.
func ParseMappingName(name string) (Reference, error) {
	r, err := parseReferenceDefaultingToLatest(name)
	switch {
	case err != nil:
		return r, err
	case r.Host == schema.RegistryName:
		return r, fmt.Errorf("image name %q: %s is reserved for images that modules build; use %s", name, schema.RegistryName, LocalHost)
	case r.Digest != "" || isDigestTag(r.Tag):
		return r, fmt.Errorf("image name %q: use a tag, not a digest", name)
	case !IsRepository(r.CarriedRepository()):
		return r, fmt.Errorf("image name %q is not a valid repository name", name)
	}
	return r, nil
}

func isDigestTag(tag string) bool {
	return digestFromContentTag(tag) != "" || digestFromReferrersTag(tag) != "" || isDeferredTag(tag)
}

// encodedPort matches the "host_port/" prefix that [Reference.CarriedRepository] uses in place of
// "host:port/".
var encodedPort = regexp.MustCompile(`^([^/]+)_(\d+)/`)

// Mappings lists the names of the imported images. It needs a token with [ActionList].
func (c *Client) Mappings(ctx context.Context) ([]Mapping, error) {
	contents, _, err := c.Contents(ctx, carriedPrefix)
	if err != nil {
		return nil, err
	}
	var mappings []Mapping
	for _, content := range contents {
		name := encodedPort.ReplaceAllString(strings.TrimPrefix(content.Repository, carriedPrefix), "$1:$2/")
		for _, tag := range content.Tags {
			if !isDigestTag(tag) {
				mappings = append(mappings, Mapping{Name: name + ":" + tag, Digest: content.Digest})
			}
		}
	}
	return mappings, nil
}

// IsCarried reports whether an image has been imported under this name. It does not contact external
// registries.
func (c *Client) IsCarried(ctx context.Context, name string) (bool, error) {
	r, err := parseReferenceDefaultingToLatest(name)
	if err != nil {
		return false, err
	}
	if err = c.checkManifestExists(ctx, r.CarriedRepository(), r.digestOrTag()); NotFound(err) {
		return false, nil
	}
	return err == nil, err
}

// Alias makes the imported image existingName also available as newName. It returns false if no image has
// been imported as existingName.
func (c *Client) Alias(ctx context.Context, existingName, newName string) (bool, error) {
	existing, err := parseReferenceDefaultingToLatest(existingName)
	if err != nil {
		return false, err
	}
	alias, err := ParseMappingName(newName)
	if err != nil {
		return false, err
	}
	if mapped, err := c.IsCarried(ctx, existingName); !mapped {
		return false, err
	}
	image := meshSource{client: c, repository: existing.CarriedRepository()}
	target := copyTarget{repository: alias.CarriedRepository(), tag: alias.Tag, mountFrom: image.repository}
	_, err = c.copyImage(ctx, image, existing.digestOrTag(), target)
	if err != nil {
		return false, fmt.Errorf("add alias %s for imported image %s: %w", newName, existingName, err)
	}
	return true, nil
}

// Map finishes importing an image, so that builds can refer to it by name. The caller must first upload the
// image's blobs to [Reference.CarriedRepository].
//
// documents holds the image's OCI manifests and indexes. Map uploads them in order, so an index must follow
// the manifests that it lists. The last document gets the image's tag.
func (c *Client) Map(ctx context.Context, name Reference, documents [][]byte) (Mapping, error) {
	var root rawManifest
	var err error
	for _, data := range documents {
		if root, err = newRawManifest(data); err == nil {
			err = c.putManifest(ctx, name.CarriedRepository(), ContentTag(root.digest()), root)
		}
		if err != nil {
			return Mapping{}, fmt.Errorf("upload manifest for imported image %s: %w", name.taggedName(), err)
		}
	}
	return Mapping{Name: name.taggedName(), Digest: root.digest()}, c.putManifest(ctx, name.CarriedRepository(), name.Tag, root)
}

// Unmap removes the name of an imported image and reports whether it existed. The image's data stays until
// the registry's retention policy deletes it.
func (c *Client) Unmap(ctx context.Context, name Reference) (bool, error) {
	return c.deleteReference(ctx, name.CarriedRepository(), name.Tag)
}

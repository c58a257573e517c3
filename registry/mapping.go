package registry

import (
	"context"
	"fmt"
	"regexp"
	"strings"

	"github.com/mesh-control/mesh/schema"
)

// Mapping is a name that resolves to an image in the mesh's registry instead of an external one.
type Mapping struct {
	Name   string // such as docker.io/library/postgres:15
	Digest string
}

const carriedPrefix = "carried/"

// ParseMappingName reads a name that an image can be mapped to. A missing tag means latest.
func ParseMappingName(name string) (Reference, error) {
	r, err := parseOrLatest(name)
	switch {
	case err != nil:
		return r, err
	case r.Host == schema.RegistryName:
		return r, fmt.Errorf("image name %q: %s is reserved for images that modules build; use %s", name, schema.RegistryName, LocalHost)
	case r.Digest != "" || isInternalTag(r.Tag):
		return r, fmt.Errorf("image name %q: use a tag, not a digest", name)
	case !IsRepository(r.CarriedRepository()):
		return r, fmt.Errorf("image name %q is not a valid repository name", name)
	}
	return r, nil
}

func isInternalTag(tag string) bool { return digestOfTag(tag) != "" || subjectOfTag(tag) != "" }

// encodedPort matches a host's port as [Reference.CarriedRepository] writes it.
var encodedPort = regexp.MustCompile(`^([^/]+)_(\d+)/`)

// Mappings lists the mapped names. It needs a token with [ActionList].
func (c *Client) Mappings(ctx context.Context) ([]Mapping, error) {
	contents, _, err := c.Contents(ctx, carriedPrefix)
	if err != nil {
		return nil, err
	}
	var mappings []Mapping
	for _, content := range contents {
		name := encodedPort.ReplaceAllString(strings.TrimPrefix(content.Repository, carriedPrefix), "$1:$2/")
		for _, tag := range content.Tags {
			if !isInternalTag(tag) {
				mappings = append(mappings, Mapping{Name: name + ":" + tag, Digest: content.Digest})
			}
		}
	}
	return mappings, nil
}

// IsCarried reports whether a name is mapped. It does not contact external registries.
func (c *Client) IsCarried(ctx context.Context, name string) (bool, error) {
	r, err := parseOrLatest(name)
	if err != nil {
		return false, err
	}
	if err = c.headDocument(ctx, r.CarriedRepository(), r.identifier()); NotFound(err) {
		return false, nil
	}
	return err == nil, err
}

// Alias adds a second name, to, for the mapped image from. It returns false if from is not mapped.
func (c *Client) Alias(ctx context.Context, from, to string) (bool, error) {
	existing, err := parseOrLatest(from)
	if err != nil {
		return false, err
	}
	alias, err := ParseMappingName(to)
	if err != nil {
		return false, err
	}
	if mapped, err := c.IsCarried(ctx, from); !mapped {
		return false, err
	}
	image := meshSource{client: c, repository: existing.CarriedRepository()}
	target := copyTarget{repository: alias.CarriedRepository(), tag: alias.Tag, mountFrom: image.repository}
	_, err = c.copyImage(ctx, image, existing.identifier(), target)
	if err != nil {
		return false, fmt.Errorf("map %s to %s: %w", to, from, err)
	}
	return true, nil
}

// Map maps a name to an image whose blobs were uploaded to the name's [Reference.CarriedRepository].
// The documents are its manifests and indexes, children first; the last one gets the name.
func (c *Client) Map(ctx context.Context, name Reference, documents [][]byte) (Mapping, error) {
	var root document
	var err error
	for _, data := range documents {
		if root, err = parseDocument(data); err == nil {
			err = c.putDocument(ctx, name.CarriedRepository(), ContentTag(root.digest()), root)
		}
		if err != nil {
			return Mapping{}, fmt.Errorf("map %s: %w", name.taggedName(), err)
		}
	}
	return Mapping{Name: name.taggedName(), Digest: root.digest()}, c.putDocument(ctx, name.CarriedRepository(), name.Tag, root)
}

// Unmap removes a mapping and reports whether it existed. The image stays until retention removes it.
func (c *Client) Unmap(ctx context.Context, name Reference) (bool, error) {
	return c.deleteReference(ctx, name.CarriedRepository(), name.Tag)
}

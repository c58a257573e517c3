package registry

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/schema"
)

// NewestTag is the tag of a module's most recently published manifest. It is also the default tag for images
// built in the mesh: registry.mesh/modules/<module>/<artifact> refers to the artifact's latest image.
const NewestTag = "newest"

// UnpublishedError means that a module's image has not been published yet.
type UnpublishedError struct{ Reference, Module string }

func (e *UnpublishedError) Error() string {
	return fmt.Sprintf("%s is not published yet: the mesh's registry has no such image for module %s", e.Reference, e.Module)
}

// Own reports whether the mesh built the image, and returns its module and artifact.
func (r Reference) Own() (module, artifact string, own bool) {
	rest, found := strings.CutPrefix(r.Path, ManifestRepository(""))
	module, artifact, both := strings.Cut(rest, "/")
	return module, artifact, r.Host == schema.RegistryName && found && both
}

// Newest returns a module's most recently published manifest. If there is none, the error satisfies
// [NotFound].
func (c *Client) Newest(ctx context.Context, module string) (schema.Manifest, error) {
	d, err := c.getRawManifest(ctx, ManifestRepository(module), NewestTag)
	if err != nil {
		return schema.Manifest{}, fmt.Errorf("read the newest manifest of module %s: %w", module, err)
	}
	return c.Manifest(ctx, module, d.digest())
}

// SetNewest points a module's [NewestTag] at the manifest with the given digest.
func (c *Client) SetNewest(ctx context.Context, module, digest string) error {
	repository := ManifestRepository(module)
	d, err := c.getRawManifest(ctx, repository, NewestTag)
	if err == nil && d.digest() == digest {
		return nil
	}
	if err == nil || NotFound(err) {
		if d, err = c.getRawManifest(ctx, repository, digest); err == nil {
			err = c.putManifest(ctx, repository, NewestTag, d)
		}
	}
	if err != nil {
		return fmt.Errorf("tag %s as the newest manifest of module %s: %w", digest, module, err)
	}
	return nil
}

// RemoveNewest deletes a module's [NewestTag], if it has one.
func (c *Client) RemoveNewest(ctx context.Context, module string) error {
	_, err := c.deleteReference(ctx, ManifestRepository(module), NewestTag)
	return err
}

// findMeshBuiltImage resolves a reference to an image that one of the mesh's modules built.
func (c *Client) findMeshBuiltImage(ctx context.Context, r Reference) (imageReader, rawManifest, error) {
	from := meshSource{client: c, repository: r.Path}
	identifier := r.digestOrTag()
	module, artifact, meshBuilt := r.Own()
	unpublished := &UnpublishedError{Reference: schema.RegistryName + "/" + r.Path, Module: module}
	if meshBuilt && identifier == NewestTag {
		manifest, err := c.Newest(ctx, module)
		if NotFound(err) {
			return nil, rawManifest{}, unpublished
		}
		if err != nil {
			return nil, rawManifest{}, err
		}
		if identifier = imageDigest(manifest.Artifacts[artifact]); identifier == "" {
			maps.DeleteFunc(manifest.Artifacts, func(_ string, built schema.Built) bool { return imageDigest(built) == "" })
			others := strings.Join(slices.Sorted(maps.Keys(manifest.Artifacts)), ", ")
			err := fmt.Errorf("module %s has no image %s; available images: %s", module, artifact, cmp.Or(others, "none"))
			return nil, rawManifest{}, permanentError{err}
		}
	}
	root, err := from.getRawManifest(ctx, identifier)
	if meshBuilt && NotFound(err) {
		return nil, rawManifest{}, unpublished
	}
	return from, root, err
}

// ByDigest replaces the tag in an image reference with the image's current digest. It does so only for images
// that the mesh built, and returns other references unchanged.
func (c *Client) ByDigest(ctx context.Context, reference string) (string, error) {
	r, err := ParseReference(reference)
	if err != nil {
		return "", permanentError{err}
	}
	if _, _, meshBuilt := r.Own(); !meshBuilt || r.Digest != "" {
		return reference, nil
	}
	_, root, err := c.findMeshBuiltImage(ctx, r)
	if err != nil {
		return "", err
	}
	return r.Host + "/" + r.Path + "@" + root.digest(), nil
}

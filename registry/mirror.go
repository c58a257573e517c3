package registry

import (
	"context"
	"fmt"
	"strings"

	"github.com/google/go-containerregistry/pkg/name"

	"github.com/mesh-control/mesh/schema"
)

// LocalHost is the registry host of images that exist only in this mesh, such as those that
// genesis assembles from the machine's packages. It is never looked up on the network.
const LocalHost = "local.mesh"

// Reference is a parsed image reference from a module.json or Dockerfile. If Host is [schema.RegistryName],
// the mesh built the image.
type Reference struct {
	Host   string // defaults to docker.io
	Path   string // normalised, so postgres becomes library/postgres
	Tag    string
	Digest string // takes precedence over Tag
}

// ParseReference parses an image reference. An external image must have a tag or digest, because the implicit
// "latest" tag can change unnoticed. For an image built by the mesh, the tag defaults to [NewestTag].
func ParseReference(text string) (Reference, error) {
	parsed, err := name.ParseReference(text)
	if err != nil {
		return Reference{}, fmt.Errorf("invalid image reference %q: %w", text, err)
	}
	r := Reference{Host: parsed.Context().RegistryStr(), Path: parsed.Context().RepositoryStr()}
	if r.Host == name.DefaultRegistry {
		r.Host = "docker.io"
	}
	rest, digest, hasDigest := strings.Cut(text, "@")
	if hasDigest {
		r.Digest = digest
	}
	// Look for the tag only after the last slash, because an earlier colon introduces a port.
	if last := rest[strings.LastIndex(rest, "/")+1:]; strings.Contains(last, ":") {
		_, r.Tag, _ = strings.Cut(last, ":")
	}
	if _, _, meshBuilt := r.Own(); meshBuilt && r.digestOrTag() == "" {
		r.Tag = NewestTag
	}
	if r.Tag == "" && r.Digest == "" {
		return Reference{}, fmt.Errorf("image reference %q has neither tag nor digest", text)
	}
	if r.Digest != "" && !IsDigest(r.Digest) {
		return Reference{}, fmt.Errorf("image reference %q: only sha256 digests are supported", text)
	}
	return r, nil
}

// CarriedRepository returns the repository that stores the imported copy of image r in the mesh's registry.
func (r Reference) CarriedRepository() string {
	return "carried/" + strings.ReplaceAll(strings.ToLower(r.Host), ":", "_") + "/" + r.Path
}

// digestOrTag returns the digest if there is one, and otherwise the tag.
func (r Reference) digestOrTag() string {
	if r.Digest != "" {
		return r.Digest
	}
	return r.Tag
}

// Mirrored describes an image copied into the mesh's registry.
type Mirrored struct {
	Image
	Upstream string // digest the reference had at its source; differs from Image.Digest when platforms were dropped
	Carried  bool   // true if the image was copied from within the mesh's registry, for example after an import
}

// Mirror copies an external image, such as postgres:15, into a repository of the mesh's registry. An image
// that was imported under that name takes precedence over the external one.
//
// If platforms is empty, the platforms in [UpstreamOptions] are copied. If that list is empty too, all
// platforms are copied.
func (c *Client) Mirror(ctx context.Context, reference string, platforms []string, repository string) (Mirrored, error) {
	r, err := ParseReference(reference)
	if err != nil {
		return Mirrored{}, permanentError{err}
	}
	from, root, err := c.findTrustedImage(ctx, r)
	if err != nil {
		return Mirrored{}, fmt.Errorf("mirror image %s: %w", reference, err)
	}
	to := copyTarget{repository: repository, platforms: platformsToCopy(ctx, root, platforms)}
	local, carried := from.(meshSource)
	if carried {
		to.mountFrom = local.repository
	} else if _, err := c.cacheUpstreamImage(ctx, from, root, to.platforms); err == nil {
		to.mountFrom = UpstreamRepository
	} else if !isForbidden(err) { // if the token cannot write to the upstream image cache, copy from the external registry
		return Mirrored{}, fmt.Errorf("mirror image %s: %w", reference, err)
	}
	// Copy by digest, in case the tag moves.
	image, err := c.copyImage(ctx, from, root.digest(), to)
	if err != nil {
		return Mirrored{}, fmt.Errorf("mirror image %s: %w", reference, err)
	}
	return Mirrored{Image: image, Upstream: root.digest(), Carried: carried}, nil
}

// ResolveUpstream returns the current digest of an imported or external image without copying it. A missing tag
// means latest.
func (c *Client) ResolveUpstream(ctx context.Context, reference string) (string, error) {
	r, err := parseReferenceDefaultingToLatest(reference)
	if err != nil {
		return "", permanentError{err}
	}
	r = upstreamSessionFromContext(ctx).withRecordedDigest(r)
	from, root, err := c.findLocalImage(ctx, r)
	digest := root.digest()
	if err == nil && from == nil {
		from, digest, err = c.locateUpstream(ctx, r)
		if err == nil && r.Digest != "" {
			_, err = from.getRawManifest(ctx, digest) // verify that the image exists
		}
	}
	if err != nil {
		return "", fmt.Errorf("look up digest of image %s: %w", reference, err)
	}
	return digest, nil
}

// findImage returns an imageReader for the registry that has an image, and the image's manifest or index.
// It downloads a deferred image.
func (c *Client) findImage(ctx context.Context, r Reference) (imageReader, rawManifest, error) {
	r = upstreamSessionFromContext(ctx).withRecordedDigest(r)
	local, root, err := c.findLocalImage(ctx, r)
	if err != nil {
		return nil, rawManifest{}, err
	}
	if deferred, ok := local.(deferredSource); ok {
		local, err = deferred.download(ctx, root)
		return local, root, err
	}
	if local != nil {
		return local, root, nil
	}
	from, digest, err := c.locateUpstream(ctx, r)
	if err != nil {
		return nil, rawManifest{}, err
	}
	root, err = from.getRawManifest(ctx, digest)
	return from, root, err
}

// findLocalImage looks up a mesh-built or imported image in the mesh's registry. It returns a nil reader for
// an external image.
func (c *Client) findLocalImage(ctx context.Context, r Reference) (imageReader, rawManifest, error) {
	if r.Host == schema.RegistryName {
		return c.findMeshBuiltImage(ctx, r)
	}
	mapped, root, err := c.findImportedImage(ctx, r)
	switch {
	case err == nil:
		if r.Host != LocalHost && r.Digest == "" {
			upstreamSessionFromContext(ctx).logOncef("%s is mapped to the local image %s; to use the public image, run: mesh registry unmap %s",
				r.taggedName(), root.digest(), r.taggedName())
		}
		return mapped, root, nil
	case !NotFound(err) && !isForbidden(err):
		return nil, rawManifest{}, err
	case r.Host == LocalHost:
		return nil, rawManifest{}, fmt.Errorf("this mesh has no such image (see mesh registry mappings and mesh registry import): %w", err)
	}
	return nil, rawManifest{}, nil
}

// taggedName returns the full name with its tag.
func (r Reference) taggedName() string { return r.Host + "/" + r.Path + ":" + r.Tag }

// PushLayout imports the image in an OCI layout under a name such as "docker.io/library/postgres:15". Modules
// that specify this name then use the imported image.
func (c *Client) PushLayout(ctx context.Context, dir, reference string) (Image, error) {
	r, err := ParseReference(reference)
	if err != nil {
		return Image{}, err
	}
	image, err := c.pushOCILayout(ctx, dir, copyTarget{repository: r.CarriedRepository(), tag: r.Tag})
	if err != nil {
		return Image{}, fmt.Errorf("import image %s: %w", reference, err)
	}
	if r.Digest != "" && image.Digest != r.Digest {
		return Image{}, fmt.Errorf("import image %s: %w: the image in the OCI layout has digest %s", reference, ErrDigest, image.Digest)
	}
	return image, nil
}

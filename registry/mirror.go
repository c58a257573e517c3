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

// Reference is an image as a module.json or a Dockerfile writes it: one outside the mesh or, under
// [schema.RegistryName], one that the mesh built.
type Reference struct {
	Host   string // docker.io when the text names none
	Path   string // library/postgres when the text says postgres
	Tag    string
	Digest string // wins over Tag when both are written
}

// ParseReference reads a reference. One with neither tag nor digest is refused: what it means
// changes by itself. Of an image that the mesh built it is the newest.
func ParseReference(text string) (Reference, error) {
	parsed, err := name.ParseReference(text)
	if err != nil {
		return Reference{}, fmt.Errorf("image reference %q: %w", text, err)
	}
	r := Reference{Host: parsed.Context().RegistryStr(), Path: parsed.Context().RepositoryStr()}
	if r.Host == name.DefaultRegistry {
		r.Host = "docker.io"
	}
	rest, digest, hasDigest := strings.Cut(text, "@")
	if hasDigest {
		r.Digest = digest
	}
	// A colon before the last slash belongs to a port.
	if last := rest[strings.LastIndex(rest, "/")+1:]; strings.Contains(last, ":") {
		_, r.Tag, _ = strings.Cut(last, ":")
	}
	if _, _, own := r.Own(); own && r.identifier() == "" {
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

// CarriedRepository is where the mesh's registry keeps what was carried in for the reference.
func (r Reference) CarriedRepository() string {
	return "carried/" + strings.ReplaceAll(strings.ToLower(r.Host), ":", "_") + "/" + r.Path
}

// identifier is what to ask a registry for.
func (r Reference) identifier() string {
	if r.Digest != "" {
		return r.Digest
	}
	return r.Tag
}

// Mirrored is an image that now lies in the mesh's registry.
type Mirrored struct {
	Image
	Upstream string // digest the reference had at its source; differs from Image.Digest when platforms were dropped
	Carried  bool   // found among what was carried in
}

// Mirror copies the image that an upstream reference names now into a repository of the mesh.
// Without platforms it copies those of [UpstreamOptions], or all. A mapped image takes
// precedence over the outside registry.
func (c *Client) Mirror(ctx context.Context, reference string, platforms []string, repository string) (Mirrored, error) {
	r, err := ParseReference(reference)
	if err != nil {
		return Mirrored{}, permanent{err}
	}
	from, root, err := c.find(ctx, r)
	if err != nil {
		return Mirrored{}, fmt.Errorf("mirror %s: %w", reference, err)
	}
	to := target{repository: repository, platforms: defaultPlatforms(ctx, root, platforms)}
	own, carried := from.(meshSource)
	if carried {
		to.mountFrom = own.repository
	} else if _, err := c.keep(ctx, from, root, to.platforms); err == nil {
		to.mountFrom = UpstreamRepository
	} else if !denied(err) { // a token for one repository copies directly
		return Mirrored{}, fmt.Errorf("mirror %s: %w", reference, err)
	}
	// From here on by digest: a tag that moves meanwhile changes nothing.
	image, err := c.copyImage(ctx, from, root.digest(), to)
	if err != nil {
		return Mirrored{}, fmt.Errorf("mirror %s: %w", reference, err)
	}
	return Mirrored{Image: image, Upstream: root.digest(), Carried: carried}, nil
}

// ResolveUpstream gives the digest a reference has now, carried or outside, and copies nothing.
func (c *Client) ResolveUpstream(ctx context.Context, reference string) (string, error) {
	r, err := ParseReference(reference)
	if err != nil {
		return "", permanent{err}
	}
	from, root, err := c.findLocal(ctx, r)
	digest := root.digest()
	if err == nil && from == nil {
		from, digest, err = c.locateUpstream(ctx, r)
		if err == nil && r.Digest != "" {
			_, err = from.document(ctx, digest) // verify that it exists
		}
	}
	if err != nil {
		return "", fmt.Errorf("resolve %s: %w", reference, err)
	}
	return digest, nil
}

// find returns the source that has a reference, and the manifest or index that it names there.
func (c *Client) find(ctx context.Context, r Reference) (source, document, error) {
	if from, root, err := c.findLocal(ctx, r); err != nil || from != nil {
		return from, root, err
	}
	from, digest, err := c.locateUpstream(ctx, r)
	if err != nil {
		return nil, document{}, err
	}
	root, err := from.document(ctx, digest)
	return from, root, err
}

// findLocal looks among the mesh's own and mapped images. The source is nil for an outside image.
func (c *Client) findLocal(ctx context.Context, r Reference) (source, document, error) {
	if r.Host == schema.RegistryName {
		return c.findOwn(ctx, r)
	}
	mapped := meshSource{client: c, repository: r.CarriedRepository()}
	root, err := mapped.document(ctx, r.identifier())
	switch {
	case err == nil:
		if r.Host != LocalHost && r.Digest == "" {
			sessionOf(ctx).notef("%s is mapped to the local image %s; to use the public image, run: mesh registry unmap %s", r.tagged(), root.digest(), r.tagged())
		}
		return mapped, root, nil
	case !NotFound(err) && !denied(err):
		return nil, document{}, err
	case r.Host == LocalHost:
		return nil, document{}, fmt.Errorf("this mesh has no such image (see mesh registry mappings and mesh registry import): %w", err)
	}
	return nil, document{}, nil
}

// tagged returns the full name with its tag.
func (r Reference) tagged() string { return r.Host + "/" + r.Path + ":" + r.Tag }

// PushLayout carries an OCI layout on disk in: the registry then has it wherever a module.json
// says reference, as "docker.io/library/postgres:15".
func (c *Client) PushLayout(ctx context.Context, dir, reference string) (Image, error) {
	r, err := ParseReference(reference)
	if err != nil {
		return Image{}, err
	}
	image, err := c.pushLayout(ctx, dir, target{repository: r.CarriedRepository(), tag: r.Tag})
	if err != nil {
		return Image{}, fmt.Errorf("carry %s: %w", reference, err)
	}
	if r.Digest != "" && image.Digest != r.Digest {
		return Image{}, fmt.Errorf("carry %s: %w: the layout holds %s", reference, ErrDigest, image.Digest)
	}
	return image, nil
}

package registry

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/types"

	"github.com/mesh-control/mesh/schema"
)

// UpstreamRepository is the repository in the mesh's registry that caches external images used by builds. Its
// name starts with modules/ because builders may push only under that prefix.
const UpstreamRepository = "modules/builder/upstream-images"

// mediaTypeUpstreamIndex is the OCI artifact type under which an external image index is cached as a blob.
const mediaTypeUpstreamIndex = "application/vnd.mesh.upstream-index.v1+json"

// Base is a base image in the mesh's registry.
type Base struct {
	Upstream   string // the image's digest in the external registry; Mesh retains its copy while a module manifest lists this digest
	Repository string // repository in the mesh's registry
	Digest     string // digest of the copy; differs from Upstream if some platforms were not copied
	Mapped     bool   // the name resolved to an imported image instead of an external one
}

// KeepBase resolves the image reference of a Dockerfile FROM instruction and copies the image into the mesh's
// registry, unless it is already there. It copies each requested platform that the image supports. A missing
// tag means latest.
func (c *Client) KeepBase(ctx context.Context, reference string, platforms []string) (Base, error) {
	r, err := parseReferenceDefaultingToLatest(reference)
	if err != nil {
		return Base{}, permanentError{err}
	}
	from, root, err := c.findTrustedImage(ctx, r)
	if err != nil {
		return Base{}, fmt.Errorf("look up base image %s: %w", reference, err)
	}
	if local, ok := from.(meshSource); ok {
		allowCopy(ctx, root.digest())
		return Base{Upstream: root.digest(), Repository: local.repository, Digest: root.digest(), Mapped: r.Host != schema.RegistryName}, nil
	}
	if supported := wantedPlatformsInIndex(root, platforms); len(supported) > 0 {
		platforms = supported
	}
	digest, err := c.cacheUpstreamImage(ctx, from, root, platformsToCopy(ctx, root, platforms))
	if err != nil {
		return Base{}, fmt.Errorf("copy base image %s into the mesh's registry: %w", reference, err)
	}
	allowCopy(ctx, digest)
	return Base{Upstream: root.digest(), Repository: UpstreamRepository, Digest: digest}, nil
}

func parseReferenceDefaultingToLatest(reference string) (Reference, error) {
	r, err := ParseReference(reference)
	if err != nil {
		if latest, err := ParseReference(reference + ":latest"); err == nil {
			return latest, nil
		}
	}
	return r, err
}

// platformsToCopy returns the explicitly requested platforms, if there are any. Otherwise it takes the
// default platforms from the [UpstreamOptions] in ctx, and returns those that the image supports.
func platformsToCopy(ctx context.Context, root rawManifest, named []string) []string {
	if len(named) > 0 {
		return named
	}
	return wantedPlatformsInIndex(root, upstreamSessionFromContext(ctx).Platforms)
}

// wantedPlatformsInIndex returns the platforms that are both in wanted and in the image index root. Each has
// the form "os/arch"; variants such as "/v8" are ignored.
func wantedPlatformsInIndex(root rawManifest, wanted []string) []string {
	index, err := v1.ParseIndexManifest(bytes.NewReader(root.data))
	if err != nil {
		return nil
	}
	var supported []string
	for _, child := range index.Manifests {
		if child.Platform == nil {
			continue
		}
		platform := child.Platform.OS + "/" + child.Platform.Architecture
		if slices.ContainsFunc(wanted, func(w string) bool { return strings.HasPrefix(w+"/", platform+"/") }) {
			supported = append(supported, platform)
		}
	}
	return supported
}

// cacheUpstreamImage copies an external image into [UpstreamRepository] and returns the copy's digest.
//
// If only some platforms are copied, the registry would reject the original OCI index, because it lists
// missing images. So a reduced index is pushed instead, and the original is saved as a plain blob.
//
// An OCI subject field links both to the original digest. Registry cleanup then keeps both for as long as a
// module manifest references that digest.
func (c *Client) cacheUpstreamImage(ctx context.Context, from imageReader, root rawManifest, platforms []string) (_ string, err error) {
	cached := root
	if len(platforms) > 0 && types.MediaType(root.mediaType).IsIndex() {
		if cached, err = filterPlatforms(root, platforms); err != nil {
			return "", err
		}
	}
	if cached.digest() != root.digest() {
		if cached, err = withOCISubject(cached, root); err != nil {
			return "", err
		}
		if err := c.storeIndexAsBlob(ctx, root); err != nil {
			return "", err
		}
	}
	if missing, err := c.MissingContent(ctx, UpstreamRepository, cached.digest()); err != nil || len(missing) == 0 {
		return cached.digest(), err
	}
	upstreamSessionFromContext(ctx).logOncef("copying image %s into the mesh's registry", root.digest())
	_, err = c.copyImageOrIndex(ctx, from, cached, copyTarget{repository: UpstreamRepository})
	return cached.digest(), err
}

func (d rawManifest) descriptor() ociDescriptor {
	return ociDescriptor{MediaType: d.mediaType, Digest: d.digest(), Size: int64(len(d.data))}
}

// withOCISubject returns an image index in OCI format, with its subject field set to the given manifest.
func withOCISubject(index, subject rawManifest) (rawManifest, error) {
	var fields map[string]any
	if err := json.Unmarshal(index.data, &fields); err != nil {
		return rawManifest{}, err
	}
	fields["mediaType"], fields["subject"] = mediaTypeIndex, subject.descriptor()
	data, err := json.Marshal(fields)
	return rawManifest{mediaType: mediaTypeIndex, data: data}, err
}

// storeIndexAsBlob stores an upstream image index in the registry as a plain blob. To protect the blob from
// garbage collection, it also pushes an OCI manifest that refers to the blob.
func (c *Client) storeIndexAsBlob(ctx context.Context, index rawManifest) error {
	config := rawManifest{mediaType: emptyType, data: []byte("{}")}
	layer := rawManifest{mediaType: mediaTypeUpstreamIndex, data: index.data}
	for _, blob := range []rawManifest{config, layer} {
		open := func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(blob.data)), nil }
		if err := c.PushBlob(ctx, UpstreamRepository, blob.digest(), int64(len(blob.data)), open); err != nil {
			return err
		}
	}
	data, err := json.Marshal(ociManifest{
		SchemaVersion: 2, MediaType: mediaTypeImage, ArtifactType: mediaTypeUpstreamIndex,
		Config: config.descriptor(), Layers: []ociDescriptor{layer.descriptor()}, Subject: new(index.descriptor()),
	})
	if err != nil {
		return err
	}
	holder := rawManifest{mediaType: mediaTypeImage, data: data}
	if err := c.checkManifestExists(ctx, UpstreamRepository, holder.digest()); !NotFound(err) {
		return err
	}
	return c.putManifest(ctx, UpstreamRepository, ContentTag(holder.digest()), holder)
}

// readCachedManifest reads an OCI manifest or index from the cache of external images.
func (c *Client) readCachedManifest(ctx context.Context, digest string) (rawManifest, error) {
	found, err := c.getRawManifest(ctx, UpstreamRepository, digest)
	if !NotFound(err) {
		return found, err
	}
	return c.readManifestBlob(ctx, UpstreamRepository, digest)
}

// readManifestBlob reads an OCI manifest or index that is stored as a blob.
func (c *Client) readManifestBlob(ctx context.Context, repository, digest string) (rawManifest, error) {
	body, _, err := c.Blob(ctx, repository, digest)
	if err != nil {
		return rawManifest{}, err
	}
	defer body.Close()
	data, err := io.ReadAll(io.LimitReader(body, MaxDocument))
	if err != nil {
		return rawManifest{}, err
	}
	return newRawManifest(data)
}

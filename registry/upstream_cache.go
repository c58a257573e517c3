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

// UpstreamRepository caches the external images that builds have used. It is below modules/ because builders'
// tokens can push only there.
const UpstreamRepository = "modules/builder/upstream-images"

// mediaTypeUpstreamIndex is the type of the artifact that stores an external index as a blob.
const mediaTypeUpstreamIndex = "application/vnd.mesh.upstream-index.v1+json"

// Base is a base image in the mesh's registry.
type Base struct {
	Upstream   string // digest at the source; the image is retained while a manifest references it
	Repository string // repository in the mesh's registry
	Digest     string // to pull from Repository; differs from Upstream when platforms were left out
	Mapped     bool   // the name resolved to a mapped image
}

// KeepBase resolves the reference of a FROM instruction and makes sure that the mesh's registry
// has the image, for those of the platforms that it supports. A missing tag means latest.
func (c *Client) KeepBase(ctx context.Context, reference string, platforms []string) (Base, error) {
	r, err := parseOrLatest(reference)
	if err != nil {
		return Base{}, permanentError{err}
	}
	from, root, err := c.findImage(ctx, r)
	if err != nil {
		return Base{}, fmt.Errorf("resolve %s: %w", reference, err)
	}
	if local, ok := from.(meshSource); ok {
		return Base{Upstream: root.digest(), Repository: local.repository, Digest: root.digest(), Mapped: r.Host != schema.RegistryName}, nil
	}
	if supported := supportedPlatforms(root, platforms); len(supported) > 0 {
		platforms = supported
	}
	digest, err := c.cacheUpstream(ctx, from, root, defaultPlatforms(ctx, root, platforms))
	if err != nil {
		return Base{}, fmt.Errorf("copy %s: %w", reference, err)
	}
	return Base{Upstream: root.digest(), Repository: UpstreamRepository, Digest: digest}, nil
}

func parseOrLatest(reference string) (Reference, error) {
	r, err := ParseReference(reference)
	if err != nil {
		if latest, err := ParseReference(reference + ":latest"); err == nil {
			return latest, nil
		}
	}
	return r, err
}

// defaultPlatforms returns the platforms to copy: those named, or else the context's.
func defaultPlatforms(ctx context.Context, root document, named []string) []string {
	if len(named) > 0 {
		return named
	}
	return supportedPlatforms(root, sessionOf(ctx).Platforms)
}

// supportedPlatforms returns the wanted platforms that an index lists, without their variants.
func supportedPlatforms(root document, wanted []string) []string {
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

// cacheUpstream copies an external image into [UpstreamRepository] and returns the digest to pull.
//
// A registry rejects an index whose images it lacks. So when platforms are left out, the original index is
// stored as a blob beside the reduced one. Both have the original as their subject, so they are retained for
// as long as a manifest references its digest.
func (c *Client) cacheUpstream(ctx context.Context, from source, root document, platforms []string) (_ string, err error) {
	cached := root
	if len(platforms) > 0 && types.MediaType(root.mediaType).IsIndex() {
		if cached, err = filterPlatforms(root, platforms); err != nil {
			return "", err
		}
	}
	if cached.digest() != root.digest() {
		if cached, err = withSubject(cached, root); err != nil {
			return "", err
		}
		if err := c.storeIndexAsBlob(ctx, root); err != nil {
			return "", err
		}
	}
	if missing, err := c.MissingContent(ctx, UpstreamRepository, cached.digest()); err != nil || len(missing) == 0 {
		return cached.digest(), err
	}
	sessionOf(ctx).notef("copying image %s into the mesh's registry", root.digest())
	_, err = c.copyDocument(ctx, from, cached, copyTarget{repository: UpstreamRepository})
	return cached.digest(), err
}

func (d document) descriptor() ociDescriptor {
	return ociDescriptor{MediaType: d.mediaType, Digest: d.digest(), Size: int64(len(d.data))}
}

// withSubject rewrites an index as an OCI index that refers to subject.
func withSubject(index, subject document) (document, error) {
	var fields map[string]any
	if err := json.Unmarshal(index.data, &fields); err != nil {
		return document{}, err
	}
	fields["mediaType"], fields["subject"] = mediaTypeIndex, subject.descriptor()
	data, err := json.Marshal(fields)
	return document{mediaType: mediaTypeIndex, data: data}, err
}

// storeIndexAsBlob stores an index as a blob, with a manifest that protects it from garbage collection.
func (c *Client) storeIndexAsBlob(ctx context.Context, index document) error {
	config := document{mediaType: emptyType, data: []byte("{}")}
	layer := document{mediaType: mediaTypeUpstreamIndex, data: index.data}
	for _, blob := range []document{config, layer} {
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
	holder := document{mediaType: mediaTypeImage, data: data}
	if err := c.headDocument(ctx, UpstreamRepository, holder.digest()); !NotFound(err) {
		return err
	}
	return c.putDocument(ctx, UpstreamRepository, ContentTag(holder.digest()), holder)
}

// readCachedDocument reads a manifest or index that [Client.cacheUpstream] stored.
func (c *Client) readCachedDocument(ctx context.Context, digest string) (document, error) {
	found, err := c.getDocument(ctx, UpstreamRepository, digest)
	if !NotFound(err) {
		return found, err
	}
	body, _, err := c.Blob(ctx, UpstreamRepository, digest)
	if err != nil {
		return document{}, err
	}
	defer body.Close()
	data, err := io.ReadAll(io.LimitReader(body, MaxDocument))
	if err != nil {
		return document{}, err
	}
	return parseDocument(data)
}

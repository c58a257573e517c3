package builder

import (
	"context"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/builder/fault"
	"github.com/mesh-control/mesh/builder/internal/buildkit"
	"github.com/mesh-control/mesh/internal/build/provenance"
	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/schema"
)

// baseImages resolves the base images of one artifact, and records their digests and layers for publishing.
type baseImages struct {
	run      *buildRun
	artifact string
	digests  map[string]string              // digest of each base image, by image reference
	layers   map[string]registry.StoredBlob // location of each base layer in the mesh's registry, by layer digest
	resolved map[[2]string]buildkit.Base    // cached results, by image reference and platform
}

func newBaseImages(r *buildRun, artifact string) *baseImages {
	return &baseImages{
		run: r, artifact: artifact,
		digests: map[string]string{}, layers: map[string]registry.StoredBlob{}, resolved: map[[2]string]buildkit.Base{},
	}
}

func (b *baseImages) resolveBaseImage(ctx context.Context, reference, platform string) (buildkit.Base, error) {
	if strings.HasPrefix(reference, schema.RegistryName+"/") {
		reference = strings.TrimSuffix(reference, ":latest") // BuildKit appends ":latest", but Mesh refers to a module's newest image without a tag
	}
	key := [2]string{reference, platform}
	if base, ok := b.resolved[key]; ok {
		return base, nil
	}
	reference, err := b.run.referenceInEnvironment(ctx, reference)
	if err != nil {
		return buildkit.Base{}, err
	}
	stored, err := b.copyBaseImageToRegistry(ctx, reference, platform)
	if err != nil {
		return buildkit.Base{}, err
	}
	client := b.run.builder.Registry
	image, err := client.ReadImage(ctx, stored.Repository, stored.Digest, platform)
	if err != nil {
		return buildkit.Base{}, classifyUpstreamError(err)
	}
	for _, layer := range image.Layers {
		b.layers[layer.Digest] = layer
	}
	b.resolved[key] = buildkit.Base{Manifest: image.Manifest, Config: image.Config, Open: func(ctx context.Context, digest string) (io.ReadCloser, error) {
		body, _, err := client.Blob(ctx, stored.Repository, digest)
		return body, err
	}}
	return b.resolved[key], nil
}

// copyBaseImageToRegistry copies a Dockerfile's base image into the mesh's registry, unless it is already
// there, and records the image's digest.
func (b *baseImages) copyBaseImageToRegistry(ctx context.Context, reference, platform string) (registry.Base, error) {
	r := b.run
	if r.builder.Registry == nil {
		return registry.Base{}, fault.Refused(ReasonUpstream, "start the builder with --store-credential",
			"cannot resolve base image %s: this builder is not connected to the mesh's registry", reference)
	}
	if err := r.checkImageCycle(ctx, "FROM", reference); err != nil {
		return registry.Base{}, err
	}
	r.logf(b.artifact, "resolving %s for %s", reference, platform)
	stored, err := r.builder.Registry.KeepBase(ctx, reference, []string{platform})
	if err != nil {
		return stored, classifyUpstreamError(err)
	}
	if earlier, ok := b.digests[reference]; ok && earlier != stored.Upstream {
		return stored, fault.Failed(ReasonUpstream, "build again", "the base image's digest changed from %s to %s during the build", earlier, stored.Upstream)
	}
	b.digests[reference] = stored.Upstream
	return stored, nil
}

func (b *baseImages) listImagesForProvenance() (used []provenance.Resource) {
	for _, reference := range slices.Sorted(maps.Keys(b.digests)) {
		used = append(used, provenance.Image(reference, b.digests[reference]))
	}
	return used
}

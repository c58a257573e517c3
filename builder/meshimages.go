package builder

import (
	"context"
	"errors"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/builder/fault"
	"github.com/mesh-control/mesh/internal/build/recipe"
	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/schema"
)

// checkImageCycle rejects a base or toolchain image that depends on the module being built. The module would
// need its own output, so it could never be rebuilt from scratch. usage describes the image's role in error
// messages.
func (r *buildRun) checkImageCycle(ctx context.Context, usage, reference string) error {
	image, err := registry.ParseReference(reference)
	if err != nil || r.builder.Registry == nil {
		return nil //nolint:nilerr // resolving the image reports a more specific error
	}
	module, _, meshBuilt := image.Own()
	if !meshBuilt {
		return nil
	}
	chain, err := r.findBaseImageCycle(ctx, module, map[string]bool{})
	if err != nil {
		return fault.Failed(ReasonUpstream, "check that the registry is reachable", "%s %s: base image cycle check failed: %w", usage, reference, err)
	}
	if len(chain) == 0 {
		return nil
	}
	remedy := "build " + r.module.Name + " on a public image: use an image artifact whose Dockerfile starts with FROM docker.io/…"
	return fault.Refused(ReasonOwnOutput, remedy, "%s %s: module %s would be built from its own output (%s)",
		usage, reference, r.module.Name, strings.Join(append([]string{r.module.Name}, chain...), " from "))
}

// findBaseImageCycle checks whether module depends, through its base images, on the module being built. It
// returns the chain of module names, or nil if there is no cycle. Base images are read from each module's
// newest manifest.
func (r *buildRun) findBaseImageCycle(ctx context.Context, module string, seen map[string]bool) ([]string, error) {
	if module == r.module.Name {
		return []string{module}, nil
	}
	if seen[module] {
		return nil, nil
	}
	seen[module] = true
	manifest, err := r.builder.Registry.Newest(ctx, module)
	if registry.NotFound(err) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	for _, reference := range slices.Sorted(maps.Keys(meshBuiltBaseImages(&manifest))) {
		image, _ := registry.ParseReference(reference)
		from, _, _ := image.Own()
		if chain, err := r.findBaseImageCycle(ctx, from, seen); err != nil || len(chain) > 0 {
			return append([]string{module}, chain...), err
		}
	}
	return nil, nil
}

// meshBuiltBaseImages returns those of [recipe.BaseImages] that were themselves built in this mesh.
func meshBuiltBaseImages(m *schema.Manifest) map[string]string {
	found := recipe.BaseImages(m)
	maps.DeleteFunc(found, func(reference, _ string) bool {
		image, err := registry.ParseReference(reference)
		_, _, meshBuilt := image.Own()
		return err != nil || !meshBuilt
	})
	return found
}

// classifyUpstreamError adds a reason code and a remedy to an error from resolving or pulling an image.
func classifyUpstreamError(err error) error {
	if missing, ok := errors.AsType[*registry.UnpublishedError](err); ok {
		return fault.Failed(ReasonUnpublished, "mesh build "+missing.Module+", then build this module again", "%w", err)
	}
	if status, ok := errors.AsType[*registry.StatusError](err); ok && status.Status == http.StatusTooManyRequests {
		return fault.Failed(ReasonUpstream, "build again later, or raise the registry's limit with mesh registry login", "%w", err)
	}
	return fault.Failed(ReasonUpstream, "check that the image exists and its registry is reachable", "%w", err)
}

package builder

import (
	"context"

	"github.com/mesh-control/mesh/internal/build/envbase"
	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/schema"
)

// referenceInEnvironment returns the reference that the job uses in place of a written one. The manifest records the result, so the
// controller follows the right base.
func (r *buildRun) referenceInEnvironment(ctx context.Context, reference string) (string, error) {
	if r.builder.Registry == nil || r.recordedDigests[reference] != "" {
		return reference, nil
	}
	return r.basesIn(ctx, r.job.Environment).InEnvironment(reference)
}

func (r *buildRun) basesIn(ctx context.Context, environment string) envbase.Build {
	sourceOf := func(module string) (schema.Source, error) {
		manifest, err := r.builder.Registry.Newest(ctx, module)
		if err != nil && !registry.NotFound(err) {
			return schema.Source{}, classifyUpstreamError(err)
		}
		return manifest.Source, nil
	}
	return envbase.Build{Module: r.module.Name, Repository: r.result.Repository, Environment: environment, SourceOf: sourceOf}
}

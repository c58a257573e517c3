package builder

import (
	"context"
	"strings"

	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/schema"
)

// referenceInEnvironment replaces a reference to another module's newest image with one to the build of that module in the job's
// environment, if there is one. The manifest records the result, so the controller follows the right base.
func (r *buildRun) referenceInEnvironment(ctx context.Context, reference string) (string, error) {
	if r.job.Environment == "" || r.builder.Registry == nil || r.recordedDigests[reference] != "" {
		return reference, nil
	}
	image, _ := registry.ParseReference(reference) // resolving the image reports the error
	module, artifact, meshBuilt := image.Own()
	if !meshBuilt || image.Digest != "" || image.Tag != registry.NewestTag {
		return reference, nil
	}
	name, _ := schema.NameInEnvironment(module, r.job.Environment) // no module has an invalid name
	if name == "" || name == r.module.Name {
		return reference, nil
	}
	manifest, err := r.builder.Registry.Newest(ctx, name)
	if registry.NotFound(err) {
		return reference, nil
	}
	if err != nil {
		return "", classifyUpstreamError(err)
	}
	if manifest.Source.Repository != r.result.Repository || manifest.Source.Environment != r.job.Environment {
		return reference, nil
	}
	return strings.Replace(reference, image.Path, registry.ImageRepository(name, artifact), 1), nil // an upstream artifact needs its tag
}

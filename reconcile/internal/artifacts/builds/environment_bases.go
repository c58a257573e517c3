package builds

import (
	"context"
	"slices"

	"github.com/mesh-control/mesh/internal/build/envbase"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/schema"
)

// nextReference returns the reference that the next build of a module will use in place of a recorded one. A manifest still names
// production's base if it was built before the environment's.
func nextReference(reference string, user *schema.Manifest, manifests map[string]inventory.ManifestRow) string {
	next, _ := envbase.Build{ // SourceOf cannot fail
		Module: user.Module, Repository: user.Source.Repository, Environment: user.Source.Environment,
		SourceOf: func(module string) (schema.Source, error) { return manifests[module].Document.Source, nil },
	}.InEnvironment(reference)
	return next
}

// addEnvironmentBases makes the modules of an environment wait for its first build of each of their bases.
func (index *moduleIndex) addEnvironmentBases() {
	for name, bases := range index.bases {
		user := index.modules[name]
		if user.environment == "" {
			continue
		}
		for _, base := range bases {
			own, _ := schema.NameInEnvironment(base, user.environment) // no module has an invalid name
			if m := index.modules[own]; m != nil && m != user && m.repository == user.repository && m.environment == user.environment {
				index.bases[name] = append(index.bases[name], own)
			}
		}
	}
}

// withEnvironmentBases adds the images that the module's environment builds in place of the given ones.
func withEnvironmentBases(ctx context.Context, q inventory.Queryer, module string, images []baseImage) ([]baseImage, error) {
	environments, err := inventory.EnvironmentsByModule(ctx, q)
	if err != nil {
		return nil, err
	}
	environment := environments[module]
	all := slices.Clone(images)
	for _, image := range images {
		image.module, _ = schema.NameInEnvironment(image.module, environment.Name) // no module has an invalid name
		if image.module != module && slices.Contains(environment.Modules, image.module) {
			all = append(all, image)
		}
	}
	return all, nil
}

package builds

import (
	"context"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/reconcile/inventory"
	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/schema"
)

// Within an environment, a module's base is that environment's build of it, if there is one. The builder decides that, and records
// the reference that it used. A manifest still names production's base if it was built before the environment's.

// referenceInEnvironment returns the reference that the next build of a module will use in place of a recorded one.
func referenceInEnvironment(reference string, user *schema.Manifest, manifests map[string]inventory.ManifestRow) string {
	if user.Source.Environment == "" {
		return reference
	}
	for _, image := range findBaseImages(map[string]string{reference: ""}) {
		name, _ := schema.NameInEnvironment(image.module, user.Source.Environment) // no module has an invalid name
		base := manifests[name].Document.Source
		if name != user.Module && base.Repository == user.Source.Repository && base.Environment == user.Source.Environment {
			return strings.Replace(reference, registry.ImageRepository(image.module, image.artifact), registry.ImageRepository(name, image.artifact), 1)
		}
	}
	return reference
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

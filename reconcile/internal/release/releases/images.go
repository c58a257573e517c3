package releases

import (
	"context"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/build/recipe"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/schema"
)

// compareImages lists the artifacts that copy or build on other outside images than before.
func compareImages(before, after schema.Manifest) (changes []api.InputChange) {
	// only describes the images that the other version lacks.
	only := func(images, other map[string]string) string {
		references := slices.DeleteFunc(sortedKeys(images), func(reference string) bool { return images[reference] == other[reference] })
		for i, reference := range references {
			name, _, _ := strings.Cut(reference, "@")
			references[i] = name + " (" + api.Short(images[reference]) + ")"
		}
		return strings.Join(references, ", ")
	}
	for _, name := range sortedKeys(after.Artifacts) {
		was, is := recipe.ImagesOf(before.Artifacts[name]), recipe.ImagesOf(after.Artifacts[name])
		if to := only(is, was); to != "" {
			changes = append(changes, api.InputChange{Input: api.InputImage, Name: name, From: only(was, is), To: to})
		}
	}
	return changes
}

// warnAboutBuildVariables warns of each changed config variable that a Compose file also uses for an image, a port or the like.
func (p *planned) warnAboutBuildVariables(ctx context.Context, q extension.Queryer, plan *api.ReleasePlan) error {
	changesConfig := slices.ContainsFunc(plan.Inputs, func(c api.InputChange) bool { return c.Input == api.InputConfig })
	if !changesConfig || p.Previous == "" { // a launch stores such variables in both places
		return nil
	}
	names, err := inventory.BuildVariables(ctx, q, p.Module, p.Manifest)
	for _, change := range plan.Inputs {
		if change.Input == api.InputConfig && slices.Contains(names, change.Name) {
			plan.Warnings = append(plan.Warnings, api.PlanWarning{
				Module: p.Module, Message: change.Name + " also decides what is built, and the config changes no image, port or build argument",
				Remedy: "set it in compose.variables of module.json, or repeat mesh launch with --plain " + change.Name + "=VALUE",
			})
		}
	}
	return err
}

package restore

import (
	"context"
	"fmt"
	"slices"

	"github.com/mesh-control/mesh/catalogue"
	"github.com/mesh-control/mesh/reconcile"
	"github.com/mesh-control/mesh/reconcile/api"
)

// rebuildOwnModules builds those of Mesh's own modules that the backup omits, such as postgres. It uses the same
// toolchain and caches as an installation, so it needs no network access that the installation did not need.
func (r *restorer) rebuildOwnModules(ctx context.Context) (string, error) {
	client := r.APIClient()
	defer client.Close()
	list, err := api.ModuleList.Do(ctx, client, api.None{})
	if err != nil {
		return "", err
	}
	lost := lostModules(list.Modules, r.SourceURL())
	if len(lost) == 0 {
		return "skipped: no module of Mesh is missing", nil
	}
	_, store, err := r.ActiveRegistry(ctx)
	if err != nil {
		return "", err
	}
	defer store.Close()
	results, err := r.steps.NewBuild(store).Rebuild(ctx, lost)
	if err != nil {
		return "", err
	}
	config, err := r.ControllerConfig()
	if err != nil {
		return "", err
	}
	return fmt.Sprintf("%d of %d modules built", len(results), len(lost)), reconcile.AdoptBuilds(ctx, config, results)
}

// lostModules returns the repository's modules that lack their artifacts, also those whose source this release has changed. It leaves
// the others to the mesh's builder, such as those that a node needs for another platform.
func lostModules(modules []api.ModuleStatus, repository string) (names []string) {
	isLost := func(r api.Reason) bool { return r.Code == catalogue.ArtifactsLost }
	needsBuilder := func(r api.Reason) bool {
		return !isLost(r) && r.Code != catalogue.SourceChanged && r.Code != catalogue.RecipeChanged
	}
	for _, m := range modules {
		if m.Repository == repository && slices.ContainsFunc(m.Reasons, isLost) && !slices.ContainsFunc(m.Reasons, needsBuilder) {
			names = append(names, m.Module)
		}
	}
	return names
}

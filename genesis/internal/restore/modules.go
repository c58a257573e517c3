package restore

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/mesh-control/mesh/catalogue"
	"github.com/mesh-control/mesh/reconcile"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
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
	trees := lostModuleTrees(list.Modules, r.SourceURL())
	if len(trees) == 0 {
		return "skipped: no unchanged module of Mesh is missing", nil
	}
	_, store, err := r.ActiveRegistry(ctx)
	if err != nil {
		return "", err
	}
	defer store.Close()
	results, err := r.steps.NewBuild(store).Rebuild(ctx, slices.Sorted(maps.Keys(trees)))
	if err != nil {
		return "", err
	}
	// The list may have come from the backup, before the catalogue read the source again.
	results = slices.DeleteFunc(results, func(result schema.Result) bool { return result.Tree != trees[result.Module] })
	config, err := r.ControllerConfig()
	if err != nil {
		return "", err
	}
	return fmt.Sprintf("%d of %d modules built", len(results), len(trees)), reconcile.AdoptBuilds(ctx, config, results)
}

// lostModuleTrees returns the source trees, by name, of the repository's modules that lack only their artifacts. A module
// whose source has changed is part of an upgrade, and the restored controller may be too old for it.
func lostModuleTrees(modules []api.ModuleStatus, repository string) map[string]string {
	trees := map[string]string{}
	for _, m := range modules {
		if m.Repository == repository && len(m.Reasons) == 1 && m.Reasons[0].Code == catalogue.ArtifactsLost {
			trees[m.Module] = m.Tree
		}
	}
	return trees
}

package upgrade

import (
	"context"
	"crypto/ed25519"
	"fmt"
	"runtime"
	"slices"

	"github.com/mesh-control/mesh/genesis/internal/plugins"
	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/reconcile"
	"github.com/mesh-control/mesh/reconcile/api"
)

// importPackagedBuilds publishes modules of Mesh from the release's programs, and makes them the current builds. It returns the
// modules that the mesh's builder must build instead.
func (u *Upgrader) importPackagedBuilds(ctx context.Context, modules []string) (remaining []string, _ error) {
	client := u.in.APIClient()
	defer client.Close()
	list, err := api.ModuleList.Do(ctx, client, api.None{})
	if err != nil {
		return nil, fmt.Errorf("list the modules: %w", err)
	}
	current := map[string]string{}
	for _, m := range list.Modules {
		if !slices.Contains(modules, m.Module) || m.Repository != u.in.SourceURL() || m.Suspended != "" {
			continue
		}
		native, err := haveThisPlatform(ctx, client, m.Nodes)
		if err != nil {
			return nil, err
		}
		if native {
			current[m.Module] = m.Digest
		}
	}
	_, store, err := u.in.ActiveRegistry(ctx)
	if err != nil {
		return nil, err
	}
	defer store.Close()
	// The installation's own key was withdrawn when its builds were recorded.
	public, private, err := ed25519.GenerateKey(nil)
	if err != nil {
		return nil, err
	}
	build := u.release.NewBuild(store)
	build.Builder, build.SigningKey = reconcile.UpgradeBuilder, private
	if files.Exists(u.in.Layout().Path(plugins.File)) {
		release, err := u.release.DraftWithoutPlugins(ctx)
		if err != nil {
			return nil, err
		}
		defer release.Close()
		build.WithoutPlugins = release.Repository()
	}
	// Recording a build applies this installer's migrations, which another controller may not share.
	results, packaged, err := build.PublishPrebuilt(ctx, "controller", current)
	if err != nil {
		return nil, err
	}
	remaining = slices.DeleteFunc(slices.Clone(modules), func(module string) bool { return slices.Contains(packaged, module) })
	if len(results) == 0 {
		return remaining, nil
	}
	config, err := u.in.ControllerConfig()
	if err != nil {
		return nil, err
	}
	return remaining, reconcile.AdoptUpgradeBuilds(ctx, config, public, results)
}

// haveThisPlatform reports whether the release's programs run on all of the nodes that have reported a platform.
func haveThisPlatform(ctx context.Context, client api.Caller, nodes []string) (bool, error) {
	for _, node := range nodes {
		shown, err := api.NodeShow.Do(ctx, client, api.NodeRef{Node: node})
		if err != nil {
			return false, fmt.Errorf("look up the platform of node %s: %w", node, err)
		}
		if platform := shown.Agent.Platform; platform != "" && platform != "linux/"+runtime.GOARCH {
			return false, nil
		}
	}
	return true, nil
}

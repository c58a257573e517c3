package genesis

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/genesis/internal/environment"
	"github.com/mesh-control/mesh/genesis/internal/fsutil"
	"github.com/mesh-control/mesh/genesis/internal/images"
	"github.com/mesh-control/mesh/genesis/internal/plugins"
	"github.com/mesh-control/mesh/genesis/internal/source"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/backup"
	"github.com/mesh-control/mesh/registry"
)

// draftSource returns the source at location, or for "" the installation's, with a set of plugins. The caller must close it.
func (in *Installer) draftSource(ctx context.Context, location string, set plugins.Set) (_ *source.Draft, differs bool, _ error) {
	draft, err := source.NewDraft(ctx, in.layout())
	if err != nil {
		return nil, false, err
	}
	if location != "" {
		err = draft.Import(ctx, location, in.unusedModules()...)
	}
	if err == nil {
		differs, err = draft.SetPlugins(ctx, set)
	}
	if err != nil {
		return nil, false, errors.Join(err, draft.Close())
	}
	return draft, differs, nil
}

// checkUpgradeKeepsPlugins refuses a release that would lose a plugin, or cannot compile one. It then stores in.UpgradePlugins.
func (in *Installer) checkUpgradeKeepsPlugins(ctx context.Context) (string, error) {
	set, err := plugins.Load(in.layout())
	if err != nil {
		return "", err
	}
	for _, dir := range in.UpgradePlugins {
		if _, err := set.Add(dir); err != nil {
			return "", err
		}
	}
	client := in.apiClient()
	defer client.Close()
	list, err := api.PluginList.Do(ctx, client, api.None{})
	if err != nil { // the controller is of an earlier release, or is down
		if err := in.checkForkIsKept(ctx); err != nil {
			return "", err
		}
	}
	required := requiredPlugins(list)
	if len(set)+len(required) == 0 {
		return "", nil
	}
	if err := in.tryPlugins(ctx, cmp.Or(in.Source, "."), set, required); err != nil {
		if len(set) > 0 {
			err = fmt.Errorf("%w\nIf the cause is in %s, pass its corrected source with mesh-genesis upgrade --plugin PATH, or run mesh-genesis plugin rm",
				err, strings.Join(set.IDs(), " or "))
		}
		return "", fmt.Errorf("%w\nNothing was changed", err)
	}
	if len(in.UpgradePlugins) > 0 {
		if err := in.storePlugins(ctx, set); err != nil {
			return "", err
		}
	}
	return "the release compiles with " + strings.Join(slices.Compact(slices.Sorted(slices.Values(append(required, set.IDs()...)))), ", "), nil
}

// checkForkIsKept refuses to replace source whose main.go has plugins by source without any.
func (in *Installer) checkForkIsKept(ctx context.Context) error {
	has, err := source.HasPlugins(ctx, in.layout().SourceDir())
	if err != nil {
		return err
	}
	if !has {
		return nil
	}
	draft, _, err := in.draftSource(ctx, cmp.Or(in.Source, "."), nil)
	if err != nil {
		return err
	}
	defer draft.Close()
	keeps, err := source.HasPlugins(ctx, draft.Repository())
	if err != nil {
		return err
	}
	if !keeps {
		return errors.New("the controller's main.go has plugins, which the new source lacks: merge the release into your checkout, " +
			"and pass that with --source. Afterwards, mesh-genesis plugin add makes the checkout unnecessary")
	}
	return nil
}

func requiredPlugins(list api.Plugins) (ids []string) {
	for _, p := range list.Plugins {
		if p.Required {
			ids = append(ids, p.ID)
		}
	}
	return ids
}

// tryPlugins checks that the controller of a draft compiles, and that it registers the set and the required plugins.
func (in *Installer) tryPlugins(ctx context.Context, location string, set plugins.Set, required []string) error {
	draft, _, err := in.draftSource(ctx, location, set)
	if err != nil {
		return err
	}
	defer draft.Close()
	_, store, err := in.activeRegistry(ctx)
	if err != nil {
		return err
	}
	defer store.Close()
	fmt.Fprintln(in.Out, "      compiling the controller with its plugins; with an empty cache, this takes several minutes")
	_, err = in.importFromRelease(func(release images.Release) error {
		return images.Importer{Layout: in.layout(), Release: release, Out: in.Out}.ImportTrialGo(ctx, store, in.carriedDirectory())
	})
	if err != nil {
		return err
	}
	build := in.installerBuild(store)
	build.GoImage, build.GoProxy = images.TrialGo, in.goProxyForBuilds(environment.GoProxy(ctx))
	ctx = registry.WithUpstream(ctx, registry.UpstreamOptions{Note: func(line string) { fmt.Fprintln(in.Out, "     ", line) }})
	var registered []string
	_, err = in.withGoProxyAllowed(ctx, func(ctx context.Context) (_ string, err error) {
		registered, err = build.TryController(ctx, draft.Repository())
		return "", err
	})
	if err != nil {
		return err
	}
	for _, id := range append(set.IDs(), required...) {
		if !slices.Contains(registered, id) {
			return fmt.Errorf("the new controller lacks the plugin %s: keep it with mesh-genesis plugin add PATH, or drop it with mesh plugin forget %[1]s", id)
		}
	}
	return nil
}

// storePlugins writes the plugins to the database, for backups, and to the installation.
func (in *Installer) storePlugins(ctx context.Context, set plugins.Set) error {
	text, err := json.Marshal(set)
	if err != nil {
		return err
	}
	err = in.inControllerDatabase(ctx, func(tx pgx.Tx) error {
		backups := backup.New(backup.Config{Key: in.keys.Declaration})
		installation, err := backups.Installation(ctx, tx)
		if err != nil {
			return err
		}
		installation.Files[plugins.File] = text
		return backups.ReplaceInstallation(ctx, tx, installation)
	})
	if err != nil {
		return fmt.Errorf("store the plugins for backups: %w", err)
	}
	return fsutil.WriteFile(in.layout().Path(plugins.File), text, 0o600)
}

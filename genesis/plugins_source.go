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
	"github.com/mesh-control/mesh/reconcile"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/registry"
)

// draftSource returns the source at location, or for "" the installation's, with a set of plugins. The caller must close it.
func (in *installSteps) draftSource(ctx context.Context, location string, set plugins.Set) (_ *source.Draft, differs bool, _ error) {
	draft, err := source.NewDraft(ctx, in.Layout())
	if err != nil {
		return nil, false, err
	}
	if location != "" {
		err = draft.Import(ctx, location, in.moduleEdit(ctx))
	}
	if err == nil {
		differs, err = draft.SetPlugins(ctx, set)
	}
	if err != nil {
		return nil, false, errors.Join(err, draft.Close())
	}
	return draft, differs, nil
}

// pluginUpgrade has the phases of an upgrade that carry the plugins over.
type pluginUpgrade struct {
	in  *installSteps
	set plugins.Set // the stored plugins with in.UpgradePlugins; set by check
}

func (u *pluginUpgrade) check(ctx context.Context) (_ string, err error) {
	if u.set, err = plugins.Load(u.in.Layout()); err != nil {
		return "", err
	}
	for _, dir := range u.in.UpgradePlugins {
		if _, err := u.set.Add(dir, u.in.Out); err != nil {
			return "", err
		}
	}
	return u.in.checkReleaseKeepsPlugins(ctx, u.set)
}

// fetchSource stores changed plugins only after the release that they need.
func (u *pluginUpgrade) fetchSource(ctx context.Context) (string, error) {
	note, err := u.in.fetchSourceWith(ctx, u.set)
	if err != nil {
		return "", err
	}
	if len(u.in.UpgradePlugins) == 0 {
		return note, nil
	}
	return note, u.in.storePlugins(ctx, u.set)
}

// checkReleaseKeepsPlugins refuses a release that would lose a plugin, or cannot compile one.
func (in *installSteps) checkReleaseKeepsPlugins(ctx context.Context, set plugins.Set) (string, error) {
	client := in.APIClient()
	defer client.Close()
	list, err := api.PluginList.Do(ctx, client, api.None{})
	if err != nil {
		return "", fmt.Errorf("list the controller's plugins: %w; see mesh-genesis status, and run the upgrade again", err)
	}
	for _, id := range unstoredPlugins(list, set) {
		fmt.Fprintf(in.Out, "      the running plugin %s has other source than the upgrade's, which replaces it\n", id)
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
	return "the release compiles with " + strings.Join(slices.Compact(slices.Sorted(slices.Values(append(required, set.IDs()...)))), ", "), nil
}

// unstoredPlugins returns the plugins of a set that run from other source.
func unstoredPlugins(list api.Plugins, set plugins.Set) (ids []string) {
	for _, p := range list.Plugins {
		if p.Loaded && set.Has(p.ID) && p.Source != set[p.ID].Digest() {
			ids = append(ids, p.ID)
		}
	}
	return ids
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
func (in *installSteps) tryPlugins(ctx context.Context, location string, set plugins.Set, required []string) error {
	draft, _, err := in.draftSource(ctx, location, set)
	if err != nil {
		return err
	}
	defer draft.Close()
	_, store, err := in.ActiveRegistry(ctx)
	if err != nil {
		return err
	}
	defer store.Close()
	fmt.Fprintln(in.Out, "      compiling the controller with its plugins; with an empty cache, this takes several minutes")
	_, err = in.importFromRelease(func(release images.Release) error {
		return images.Importer{Layout: in.Layout(), Release: release, Out: in.Out}.ImportTrialGo(ctx, store, in.CarriedDirectory())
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
func (in *installSteps) storePlugins(ctx context.Context, set plugins.Set) error {
	text, err := json.Marshal(set)
	if err != nil {
		return err
	}
	err = in.InControllerDatabase(ctx, func(tx pgx.Tx) error {
		return reconcile.StoreInstallationFile(ctx, tx, in.Keys.Declaration, plugins.File, text)
	})
	if err != nil {
		return fmt.Errorf("store the plugins for backups: %w", err)
	}
	return fsutil.WriteFile(in.Layout().Path(plugins.File), text, 0o600)
}

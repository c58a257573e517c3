package genesis

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/genesis/internal/controlplane"
	"github.com/mesh-control/mesh/genesis/internal/journal"
	"github.com/mesh-control/mesh/genesis/internal/plugins"
	"github.com/mesh-control/mesh/genesis/internal/retry"
	"github.com/mesh-control/mesh/genesis/internal/upgrade"
	"github.com/mesh-control/mesh/reconcile/api"
)

// AddPlugin deploys a controller with the plugin whose Go package is in dir, and stores that source for upgrades and restores.
// It replaces a plugin with the same ID. After a failure, the controller has its previous plugins. It is safe to repeat.
func (in *Installer) AddPlugin(ctx context.Context, dir string) error {
	add := func(set plugins.Set) (string, error) { return set.Add(dir, in.Out) }
	return in.run(func(s *installSteps) error { return s.changePlugin(ctx, add) })
}

// RemovePlugin undoes [Installer.AddPlugin]. The plugin's tables remain.
func (in *Installer) RemovePlugin(ctx context.Context, id string) error {
	remove := func(set plugins.Set) (string, error) {
		if !set.Has(id) {
			return "", fmt.Errorf("%q is not among the added plugins (%s); for another, run mesh plugin forget %[1]s, and upgrade from source without it",
				id, cmp.Or(strings.Join(set.IDs(), ", "), "none"))
		}
		delete(set, id)
		return id, nil
	}
	return in.run(func(s *installSteps) error { return s.changePlugin(ctx, remove) })
}

// pluginChange adds, replaces or removes one plugin. It stores the new set last, so an upgrade after an interruption uses only
// plugins that have run.
type pluginChange struct {
	in             *installSteps
	client         api.Caller
	mesh           *upgrade.Mesh
	id             string
	stored, wanted plugins.Set
}

func (in *installSteps) changePlugin(ctx context.Context, edit func(plugins.Set) (id string, err error)) error {
	if err := in.CheckHasEngine(); err != nil {
		return err
	}
	upgrader := in.upgrader()
	if err := upgrader.CheckCLIIsInstalled(); err != nil {
		return err
	}
	return in.RerunPhases(ctx, journal.Phase{Name: "plugin", Run: func(ctx context.Context) (string, error) {
		stored, err := plugins.Load(in.Layout())
		if err != nil {
			return "", err
		}
		client := in.APIClient()
		defer client.Close()
		c := pluginChange{in: in, client: client, mesh: upgrader.Mesh(client), stored: stored, wanted: maps.Clone(stored)}
		if c.id, err = edit(c.wanted); err != nil {
			return "", err
		}
		return c.run(ctx)
	}})
}

func (c pluginChange) run(ctx context.Context) (string, error) {
	before, err := api.PluginList.Do(ctx, c.client, api.None{})
	if err != nil {
		return "", fmt.Errorf("list the plugins: %w", err)
	}
	switch pending, err := c.isUpgradePending(ctx); {
	case err != nil:
		return "", err
	case pending && c.wanted.Has(c.id):
		return "", fmt.Errorf("the imported release is not rolled out: run %s --plugin PATH instead", c.upgradeCommand())
	case pending: // refusing would leave no way to remove a plugin that stops the upgrade
		return c.removeAtUpgrade(ctx)
	}
	for _, id := range unstoredPlugins(before, c.stored) {
		if id != c.id {
			return "", fmt.Errorf("a change of the plugin %s was interrupted: first add it again", id)
		}
	}
	others := slices.DeleteFunc(requiredPlugins(before), func(id string) bool { return id == c.id })
	if err := c.in.tryPlugins(ctx, "", c.wanted, others); err != nil {
		return "", fmt.Errorf("%w\nNothing was changed", err)
	}
	if err := c.deploy(ctx, c.wanted); err != nil {
		return "", c.undo(ctx, err)
	}
	if err := c.in.storePlugins(ctx, c.wanted); err != nil {
		return "", fmt.Errorf("%w; repeat the command", err)
	}
	if !c.wanted.Has(c.id) {
		return c.id + " is removed; its tables remain", nil
	}
	return c.id + " is running; upgrades and later backups include it", nil
}

func (c pluginChange) upgradeCommand() string {
	return "mesh-genesis upgrade --dir " + c.in.Dir + " --apply"
}

// isUpgradePending reports whether deploying the controller would also upgrade it. An interrupted change leaves the controller
// behind too, but with other plugins in its source than the stored ones.
func (c pluginChange) isUpgradePending(ctx context.Context) (bool, error) {
	draft, interrupted, err := c.in.draftSource(ctx, "", c.stored)
	if err != nil {
		return false, err
	}
	defer draft.Close()
	if interrupted {
		return false, nil
	}
	if err := c.mesh.Run(ctx, "repo", "refresh", c.in.SourceURL()); err != nil {
		return false, err
	}
	controller, err := c.mesh.Module(ctx, "controller")
	if err != nil {
		return false, err
	}
	running, err := api.SystemVersion.Do(ctx, c.client, api.None{})
	return controller.State == "behind" || !strings.HasPrefix(controller.BuiltFrom, running.Version), err
}

func (c pluginChange) removeAtUpgrade(ctx context.Context) (string, error) {
	if _, err := c.in.installSource(ctx, "", c.wanted); err != nil {
		return "", err
	}
	if err := c.forget(ctx); err != nil {
		return "", err
	}
	return c.id + " is removed from the imported release, and runs until you roll that out with " + c.upgradeCommand(), c.in.storePlugins(ctx, c.wanted)
}

// deploy builds and deploys a controller with a set of plugins, and checks the result.
func (c pluginChange) deploy(ctx context.Context, set plugins.Set) error {
	if _, err := c.in.installSource(ctx, "", set); err != nil {
		return err
	}
	if _, err := c.loadedSource(ctx); err != nil { // waits for a controller that is being rolled back
		return err
	}
	for _, command := range [][]string{{"repo", "refresh", c.in.SourceURL()}, {"build", "controller"}} {
		if err := c.mesh.Run(ctx, command...); err != nil {
			return err
		}
	}
	want := ""
	if set.Has(c.id) {
		want = set[c.id].Digest()
	} else if err := c.forget(ctx); err != nil {
		return err
	}
	if err := c.mesh.Deploy(ctx, "controller"); err != nil {
		return err
	}
	got, err := c.loadedSource(ctx)
	if err != nil {
		return err
	}
	if got != want {
		return errors.New("the controller was not replaced; if it is pinned, run mesh deploy controller --latest")
	}
	return nil
}

// undo restores the source and the build too, so that no later push deploys the failed controller.
func (c pluginChange) undo(ctx context.Context, cause error) error {
	if ctx.Err() != nil {
		return fmt.Errorf("interrupted: repeat the command, or return to the previous plugins with %s", c.upgradeCommand())
	}
	fmt.Fprintln(c.in.Out, "\nreturning to the previous plugins")
	if err := c.deploy(ctx, c.stored); err != nil {
		return fmt.Errorf("%w\nReturning to the previous plugins failed too: %w; fix the cause, and run %s", cause, err, c.upgradeCommand())
	}
	return fmt.Errorf("%w\nThe controller runs with its previous plugins", cause)
}

// loadedSource waits for the controller, and returns the digest of the plugin's added source in it, or "".
func (c pluginChange) loadedSource(ctx context.Context) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, controlplane.Timeout)
	defer cancel()
	list, err := retry.Do(ctx, func() (api.Plugins, error) { return api.PluginList.Do(ctx, c.client, api.None{}) })
	if err != nil {
		return "", fmt.Errorf("list the plugins: %w", err)
	}
	if i := slices.IndexFunc(list.Plugins, func(p api.Plugin) bool { return p.ID == c.id }); i >= 0 {
		return list.Plugins[i].Source, nil
	}
	return "", nil
}

func (c pluginChange) forget(ctx context.Context) error {
	_, err := api.PluginForget.Do(ctx, c.client, api.PluginRef{ID: c.id})
	if api.HasCode(err, api.CodeNotFound) {
		return nil
	}
	return err
}

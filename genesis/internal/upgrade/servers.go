package upgrade

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/genesis/internal/images"
	"github.com/mesh-control/mesh/genesis/internal/installation"
	"github.com/mesh-control/mesh/genesis/internal/journal"
	"github.com/mesh-control/mesh/genesis/internal/serverupgrade"
	"github.com/mesh-control/mesh/internal/protocol/ownmodules"
	"github.com/mesh-control/mesh/reconcile/api"
)

// ServerOptions must have the same fields as genesis.ServerOptions, which documents them and is converted to this type.
type ServerOptions struct {
	Revert        bool
	DiscardWrites bool
	DeleteOldData bool
}

func (o ServerOptions) check(modules []string) error {
	for _, module := range modules {
		if !slices.Contains(ownmodules.Servers, module) {
			return fmt.Errorf("%q is not one of Mesh's servers: choose from %s", module, strings.Join(ownmodules.Servers, ", "))
		}
	}
	switch {
	case o.Revert && o.DeleteOldData:
		return errors.New("--revert needs the data that --delete-old-data deletes: pass only one")
	case o.DiscardWrites && !o.Revert:
		return errors.New("--discard-writes applies only to --revert")
	case (o.Revert || o.DeleteOldData) && len(modules) == 0:
		return errors.New("--revert and --delete-old-data need the name of a module, such as postgres")
	}
	return nil
}

// UpgradeServers takes modules such as postgres, by default all, to the major versions of the release that [Upgrader.Apply] has rolled out.
func (u *Upgrader) UpgradeServers(ctx context.Context, options ServerOptions, modules ...string) error {
	if err := options.check(modules); err != nil {
		return err
	}
	if err := u.in.CheckHasEngine(); err != nil {
		return err
	}
	return u.runPhases(ctx, journal.Phase{Name: "servers", Run: func(ctx context.Context) (string, error) {
		client := u.in.APIClient()
		defer client.Close()
		mesh := u.Mesh(client)
		if err := mesh.checkRolledOut(ctx); err != nil {
			return "", err
		}
		_, store, err := u.in.ActiveRegistry(ctx)
		if err != nil {
			return "", err
		}
		defer store.Close()
		servers := serverupgrade.Upgrader{Mesh: mesh, Registry: store, Layout: u.in.Layout(), Program: u.release.ProgramFile("mesh-genesis"), Out: u.in.Out}
		summary, err := u.changeServers(ctx, servers, options, modules)
		if mesh.deployed && ctx.Err() == nil {
			err = errors.Join(err, mesh.backUp(ctx))
		}
		return summary, err
	}})
}

// upgradeUnusedServers makes the servers that the mesh has never built start at the release's versions.
func (u *Upgrader) upgradeUnusedServers(ctx context.Context, client api.Caller) error {
	for _, name := range ownmodules.Servers {
		server, err := images.ReadServer(u.in.Layout(), ownmodules.ServerImage(name, ownmodules.InstalledTag))
		if err != nil {
			return err
		}
		if !ownmodules.IsEarlierSeries(server.Current, server.Shipped) || server.Change.From != "" {
			continue
		}
		module, err := u.Mesh(client).Module(ctx, name)
		if err != nil {
			return err
		}
		if module.Digest != "" || len(module.Nodes) > 0 {
			fmt.Fprintf(u.in.Out, "server    %s stays at version %s; run mesh-genesis upgrade-servers --dir %s %[1]s\n", name, ownmodules.Series(server.Current), u.in.Dir)
		} else if err := u.UpgradeServers(ctx, ServerOptions{}, name); err != nil && !errors.Is(err, serverupgrade.ErrManual) {
			return err
		}
	}
	return nil
}

func (u *Upgrader) changeServers(ctx context.Context, servers serverupgrade.Upgrader, options ServerOptions, modules []string) (summary string, err error) {
	var skipped []string
	for _, module := range ownmodules.Servers {
		switch {
		case len(modules) > 0 && !slices.Contains(modules, module):
			continue
		case options.Revert:
			err = servers.Revert(ctx, module, options.DiscardWrites)
		case options.DeleteOldData:
			err = servers.DeleteOldData(ctx, module)
		default:
			err = servers.Upgrade(ctx, module)
		}
		if errors.Is(err, serverupgrade.ErrManual) && len(modules) == 0 {
			fmt.Fprintf(u.in.Out, "%s: %v\n", module, err)
			skipped = append(skipped, module)
		} else if err != nil {
			return "", fmt.Errorf("%s: %w", module, err)
		}
		if err := u.in.StoreInstallationFilesInDatabase(ctx); err != nil { // a backup records the servers' versions
			return "", err
		}
	}
	if u.in.Foundation == installation.FoundationProcesses {
		skipped = append(skipped, "the control plane's own PostgreSQL and RabbitMQ, which are this machine's packages")
	}
	if len(skipped) > 0 {
		return "done, except for " + strings.Join(skipped, ", "), nil
	}
	return "done", nil
}

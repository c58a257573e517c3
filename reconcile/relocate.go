package reconcile

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/internal/work"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/release/delivery"
)

// RelocateInput describes the external servers that a mesh is moving to.
type RelocateInput struct {
	Config   Config // with the new database and broker
	Node     string // the node that has run the servers
	Settings map[string]map[string]string
	Given    []GivenSecret
}

// Relocate puts a copy of a running mesh's database into service, and creates the machines' accounts on the new
// broker. It returns a declaration that restarts the node's controller and catalogue with the new credentials and
// stops its own servers. The node's other modules stay as they are. Relocate can be repeated.
func Relocate(ctx context.Context, in RelocateInput) (out AdoptOutput, err error) {
	err = withPool(ctx, in.Config.Database, func(ctx context.Context, pool *store.Pool) error {
		return runInstallerTransaction(ctx, in.Config, pool, func(c *extension.Context, tx pgx.Tx) error {
			if err := in.recordServers(ctx, tx); err != nil {
				return err
			}
			changed := []string{compose.FoundationModule, "broker", "controller", "catalogue"}
			if out, err = in.Config.recordChangedModules(ctx, tx, in.Node, changed, false); err != nil {
				return err
			}
			if err := inventory.InvalidateAll(ctx, c, tx); err != nil {
				return err
			}
			return inventory.CopyAccounts(ctx, tx, in.Config.Admin)
		})
	})
	if err != nil {
		return out, fmt.Errorf("switch node %s to the external servers: %w", in.Node, err)
	}
	return out, nil
}

func (in RelocateInput) recordServers(ctx context.Context, tx pgx.Tx) error {
	if err := work.ForgetWorkers(ctx, tx); err != nil {
		return err
	}
	if err := inventory.RetireFoundation(ctx, tx, in.Node); err != nil {
		return err
	}
	for _, module := range []string{"controller", "catalogue"} {
		if err := inventory.RestartForCredentials(ctx, tx, in.Node, module); err != nil {
			return err
		}
	}
	return in.Config.configureNode(ctx, tx, in.Node, in.Settings, in.Given)
}

// configureNode stores the installer's settings and secrets for a node's modules.
func (c Config) configureNode(ctx context.Context, tx pgx.Tx, node string, settings map[string]map[string]string, given []GivenSecret) error {
	for _, module := range slices.Sorted(maps.Keys(settings)) {
		if err := inventory.MergeSettings(ctx, tx, node, module, settings[module]); err != nil {
			return err
		}
	}
	secretStore := c.newSecretStore()
	for _, secret := range given {
		if err := secretStore.Give(ctx, tx, node, secret.Module, secret.Name, secret.Value); err != nil {
			return err
		}
	}
	return nil
}

// recordChangedModules signs and stores a node's last declaration with the changed modules composed again. If the node is readdressed,
// it also gets the new addresses of the registry and the broker.
func (c Config) recordChangedModules(
	ctx context.Context, tx pgx.Tx, node string, changed []string, readdressed bool,
) (out AdoptOutput, err error) {
	last, err := c.composeNode(ctx, tx, node)
	if err != nil {
		return out, err
	}
	if last.Generation == 0 {
		return out, api.NoNode(node)
	}
	out.Blocked = slices.DeleteFunc(last.Blocked, func(b api.Blocked) bool { return !slices.Contains(changed, b.Module) })
	next := last.Set
	for _, module := range changed {
		next = next.WithModule(last.Wanted, module)
	}
	if readdressed {
		next = next.WithAddresses(last.Wanted)
	}
	update := delivery.UpdateTo(last, next)
	update.RetryAll = readdressed // an earlier attempt may have been rolled back
	out.Declaration, err = c.sendToInstaller(ctx, tx, last.Epoch, update)
	return out, err
}

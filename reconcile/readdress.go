package reconcile

import (
	"context"
	"fmt"
	"regexp"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/schema"
)

// AddressChange gives the node that runs a mesh's own servers another address. The controller cannot do that, because it loses its
// database on the way. The installer applies the declaration of each method in turn, and then pushes the node. Both can be repeated.
type AddressChange struct {
	Config         Config // for the new address, except that Database is where PostgreSQL listens now
	Node, From, To string
}

// MoveServers records the new address, and returns a declaration that restarts the database, the broker and the registry on it.
func (a AddressChange) MoveServers(ctx context.Context, foundation []schema.Resource) (AdoptOutput, error) {
	return a.redeclare(ctx, []string{compose.FoundationModule, "postgres", "broker", inventory.RegistryModule}, func(tx pgx.Tx) error {
		if err := inventory.SetAddress(ctx, tx, a.Node, a.To); err != nil {
			return err
		}
		if err := inventory.PutFoundation(ctx, tx, a.Node, foundation); err != nil {
			return err
		}
		if err := a.rewriteRegistries(ctx, tx); err != nil {
			return err
		}
		if err := a.rewriteEndpoints(ctx, tx); err != nil {
			return err
		}
		return a.rewriteSettings(ctx, tx)
	})
}

// MoveControlPlane returns a declaration that restarts the controller and the catalogue with the given credentials. It also replaces
// the builders' credentials, which reach them with their nodes' next push.
func (a AddressChange) MoveControlPlane(ctx context.Context, given []GivenSecret) (AdoptOutput, error) {
	return a.redeclare(ctx, []string{"controller", "catalogue"}, func(tx pgx.Tx) error {
		builders, err := inventory.AssignmentsTo(ctx, tx, "builder")
		if err != nil {
			return err
		}
		for _, builder := range builders {
			if err := a.Config.readdressBuilder(ctx, tx, builder.Node); err != nil {
				return err
			}
		}
		return a.Config.configureNode(ctx, tx, a.Node, nil, given)
	})
}

func (a AddressChange) redeclare(ctx context.Context, modules []string, edit func(pgx.Tx) error) (out AdoptOutput, err error) {
	err = withPool(ctx, a.Config.Database, func(ctx context.Context, pool *store.Pool) error {
		return runInstallerTransaction(ctx, a.Config, pool, func(c *extension.Context, tx pgx.Tx) error {
			if err := inventory.LockAssignments(ctx, tx); err != nil {
				return err
			}
			if err := edit(tx); err != nil {
				return err
			}
			out, err = a.Config.recordChangedModules(ctx, tx, a.Node, modules, true)
			if err != nil {
				return err
			}
			return inventory.InvalidateAll(ctx, c, tx)
		})
	})
	if err != nil {
		return out, fmt.Errorf("change the address of node %s to %s: %w", a.Node, a.To, err)
	}
	return out, nil
}

func (a AddressChange) rewrite(text string) string {
	return regexp.MustCompile(`\b`+regexp.QuoteMeta(a.From)+`\b`).ReplaceAllLiteralString(text, a.To)
}

func (a AddressChange) rewriteRegistries(ctx context.Context, tx pgx.Tx) error {
	registries, err := inventory.Registries(ctx, tx)
	if err != nil {
		return err
	}
	for _, r := range registries {
		if r.Node != "" && r.Node != a.Node {
			continue
		}
		r.URL = a.rewrite(r.URL)
		if err := inventory.PutRegistry(ctx, tx, r); err != nil {
			return err
		}
	}
	return nil
}

func (a AddressChange) rewriteEndpoints(ctx context.Context, tx pgx.Tx) error {
	controllers, broker, err := inventory.Endpoints(ctx, tx)
	if err != nil {
		return err
	}
	if len(controllers) == 0 && broker.Addresses == "" {
		return nil
	}
	for i, address := range controllers {
		controllers[i] = a.rewrite(address)
	}
	broker.Addresses = a.rewrite(broker.Addresses)
	return inventory.PutEndpoints(ctx, tx, controllers, broker)
}

// rewriteSettings updates the control plane's settings that name the node, such as the builders' Go module proxy.
func (a AddressChange) rewriteSettings(ctx context.Context, tx pgx.Tx) error {
	assignments, err := inventory.Assignments(ctx, tx)
	if err != nil {
		return err
	}
	for _, each := range assignments {
		if len(each.Settings) == 0 || !slices.Contains([]string{"controller", "catalogue", "builder", "broker"}, each.Module) {
			continue
		}
		for name, value := range each.Settings {
			each.Settings[name] = a.rewrite(value)
		}
		if err := inventory.MergeSettings(ctx, tx, each.Node, each.Module, each.Settings); err != nil {
			return err
		}
	}
	return nil
}

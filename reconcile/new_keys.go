package reconcile

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/bus"
	"github.com/mesh-control/mesh/internal/protocol/newkeys"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/parts"
	"github.com/mesh-control/mesh/reconcile/internal/release/delivery"
	"github.com/mesh-control/mesh/reconcile/internal/release/desired"
	"github.com/mesh-control/mesh/reconcile/internal/workflows/keychange"
	"github.com/mesh-control/mesh/schema"
)

// KeyChange replaces a mesh's keys. The controller cannot do that, because it must not run meanwhile. The installer calls
// [KeyChange.Switch], replaces the broker's accounts, and applies the declaration of [KeyChange.Redeclare].
type KeyChange struct {
	Config Config        // with the new keys
	Node   api.NodeAddIn // the first node, with its new public keys
}

// OldKeys holds what [KeyChange.Switch] needs of the keys that it replaces.
type OldKeys struct {
	Config     Config // its Database must be able to write all schemas
	SealingKey []byte // the first node's private one
}

func (c Config) keys() keychange.Keys {
	return keychange.Keys{Declaration: c.DeclarationKey, Registry: c.RegistryKey, Secrets: c.newSecretStore()}
}

// Switch replaces the keys in the database, in one transaction with the installer's own changes. An [api.Error] is a refusal,
// after which the old keys are still in force.
func (k KeyChange) Switch(ctx context.Context, old OldKeys, backupKey newkeys.BackupKey, own func(pgx.Tx) error) error {
	change := keychange.Switch{Old: old.Config.keys(), New: k.Config.keys(), Node: k.Node, OldSealingKey: old.SealingKey, BackupKey: backupKey}
	return k.transact(ctx, old.Config.Database, func(_ *extension.Context, tx pgx.Tx) error {
		if err := change.Run(ctx, tx); err != nil {
			return err
		}
		if err := k.replaceBrokerPin(ctx, tx, old.Config); err != nil {
			return err
		}
		return own(tx)
	})
}

// HasSwitched reports whether [KeyChange.Switch] has committed, and waits for one that is still committing. That may have replaced
// the login in oldDatabase.
func (k KeyChange) HasSwitched(ctx context.Context, oldDatabase string) (switched bool, _ error) {
	check := func(_ *extension.Context, tx pgx.Tx) (err error) {
		switched, err = keychange.HasSwitchedTo(ctx, tx, k.Config.DeclarationKey)
		return err
	}
	err := k.transact(ctx, oldDatabase, check)
	if store.LoginRefused(err) {
		err = k.transact(ctx, k.Config.Database, check)
	}
	return switched, err
}

func (k KeyChange) transact(ctx context.Context, database string, fn func(*extension.Context, pgx.Tx) error) error {
	return withPool(ctx, database, func(ctx context.Context, pool *store.Pool) error {
		return runInstallerTransaction(ctx, k.Config, pool, fn)
	})
}

// replaceBrokerPin updates the stored endpoints, if they name the mesh's own broker.
func (k KeyChange) replaceBrokerPin(ctx context.Context, tx pgx.Tx, old Config) error {
	controllers, broker, err := inventory.Endpoints(ctx, tx)
	if err != nil {
		return err
	}
	pins := strings.Fields(broker.Fingerprint)
	others := slices.DeleteFunc(slices.Clone(pins), func(pin string) bool { return slices.Contains(old.Broker.Fingerprints, pin) })
	if len(others) == len(pins) {
		return nil
	}
	broker.Fingerprint = strings.Join(append(others, k.Config.Broker.Fingerprints...), " ")
	return inventory.PutEndpoints(ctx, tx, controllers, broker)
}

// ReplaceAccounts leaves the broker only the given accounts of the controller and the first node's host. It can be repeated.
func (k KeyChange) ReplaceAccounts(ctx context.Context, admin bus.Admin, controller, node bus.Account) error {
	if err := admin.DeleteAccount(ctx, controller.Name); err != nil { // closes its connections
		return err
	}
	if err := admin.PutAccount(ctx, controller); err != nil {
		return err
	}
	return k.transact(ctx, k.Config.Database, func(_ *extension.Context, tx pgx.Tx) error {
		if err := inventory.PutAccount(ctx, tx, admin, k.Node.Name, node); err != nil {
			return err
		}
		return inventory.DeleteUnrecordedAccounts(ctx, tx, admin)
	})
}

// Servers describes the first node's control plane with the new keys.
type Servers struct {
	Foundation []schema.Resource
	Registry   inventory.Registry // the installer's; it is ignored if the mesh no longer has that registry
	Given      []GivenSecret
}

// restartedByNewKeys lists the modules that are recreated through their setting credentials-changed.
var restartedByNewKeys = []string{"controller", "catalogue", inventory.RegistryModule}

// Redeclare returns a declaration that restarts the first node's control plane with the new keys, in its deployed versions. The
// controller then updates the other modules. Redeclare can be repeated.
func (k KeyChange) Redeclare(ctx context.Context, servers Servers) (out AdoptOutput, err error) {
	err = k.transact(ctx, k.Config.Database, func(c *extension.Context, tx pgx.Tx) error {
		if err := inventory.LockAssignments(ctx, tx); err != nil {
			return err
		}
		if err := k.recordServers(ctx, tx, servers); err != nil {
			return err
		}
		if out, err = k.recordControlPlane(ctx, c, tx); err != nil {
			return err
		}
		return inventory.InvalidateAll(ctx, c, tx)
	})
	if err != nil {
		return out, fmt.Errorf("declare node %s with the new keys: %w", k.Node.Name, err)
	}
	return out, nil
}

func (k KeyChange) recordServers(ctx context.Context, tx pgx.Tx, servers Servers) error {
	if err := inventory.PutFoundation(ctx, tx, k.Node.Name, servers.Foundation); err != nil {
		return err
	}
	recorded, err := inventory.RegistryOf(ctx, tx, servers.Registry.Node)
	if err != nil {
		return err
	}
	if recorded != nil {
		servers.Registry.URL = recorded.URL
		if err := inventory.PutRegistry(ctx, tx, servers.Registry); err != nil {
			return err
		}
	}
	return k.Config.configureNode(ctx, tx, k.Node.Name, nil, servers.Given)
}

func (k KeyChange) recordControlPlane(ctx context.Context, c *extension.Context, tx pgx.Tx) (out AdoptOutput, err error) {
	last, err := delivery.ReadPushed(ctx, tx, k.Node.Name)
	if err != nil {
		return out, err
	}
	versions, err := k.deployedVersions(ctx, tx, last.Set)
	if err != nil {
		return out, err
	}
	composer := desired.Composer{Secrets: k.Config.newSecretStore()}
	drafts, err := composer.Draft(ctx, c, tx, desired.Request{Node: k.Node.Name, Versions: versions})
	if err != nil {
		return out, err
	}
	draft := drafts[0]
	modules := slices.DeleteFunc(append([]string{"postgres", "broker"}, restartedByNewKeys...), func(module string) bool { return !last.Has(module) })
	out.Blocked = slices.DeleteFunc(draft.Blocked, func(b api.Blocked) bool { return !slices.Contains(modules, b.Module) })
	if len(out.Blocked) > 0 {
		return out, nil
	}
	next := last.WithAddresses(draft.Set).WithModule(draft.Set, compose.FoundationModule)
	for _, module := range modules {
		if draft.Has(module) { // the removal of an unassigned one is left to a push
			next = next.WithModule(draft.Set, module)
		}
	}
	update := delivery.UpdateTo(last, next)
	update.RetryAll = true // an earlier attempt may have been rolled back
	out.Declaration, err = k.Config.sendToInstaller(ctx, tx, last.Epoch, update)
	return out, err
}

// deployedVersions returns the versions in a node's last push, and changes the setting that restarts the control plane.
func (k KeyChange) deployedVersions(ctx context.Context, tx pgx.Tx, last parts.Set) (map[string]parts.Version, error) {
	versions, err := desired.PushedVersions(ctx, tx, last)
	if err != nil {
		return nil, err
	}
	restart := inventory.CredentialsChanged()
	for module, version := range versions {
		if !slices.Contains(restartedByNewKeys, module) {
			continue
		}
		if err := inventory.MergeSettings(ctx, tx, k.Node.Name, module, restart); err != nil {
			return nil, err
		}
		settings := map[string]string{}
		maps.Copy(settings, version.Settings)
		maps.Copy(settings, restart)
		version.Settings = settings
		versions[module] = version
	}
	return versions, nil
}

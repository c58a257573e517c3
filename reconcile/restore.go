package reconcile

import (
	"context"
	"crypto/ed25519"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/protocol/backupfile"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/internal/work"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/artifacts/builds"
	"github.com/mesh-control/mesh/reconcile/internal/data/appbackup"
	"github.com/mesh-control/mesh/reconcile/internal/data/backup"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/parts"
	"github.com/mesh-control/mesh/reconcile/internal/release/delivery"
	"github.com/mesh-control/mesh/schema"
)

// ResumeInput describes a backup and the machine that it is being restored on.
type ResumeInput struct {
	Config     Config
	Backup     backupfile.Summary
	Epoch      int64  // the new epoch
	Address    string // new address of the control-plane node
	Foundation []schema.Resource
	Registry   inventory.Registry // the registry started by the installer
	// Settings overrides module settings, such as addresses, that differ on the machine being restored to. It
	// is keyed by module name, then by setting name.
	Settings map[string]map[string]string
	Given    []GivenSecret
	// Node and Host, if set, describe the machine. Node is needed if it had left the control plane.
	Node *api.NodeAddIn
	Host schema.Report
	// Built holds the installer's builds, which replace the backup's. The declaration has those that Backup.Held lists.
	Built []schema.Result
	// Recovers also prepares the recovery of the modules from the backup target.
	Recovers bool
	// Rehearsal makes the mesh a copy that runs beside the original.
	Rehearsal bool
}

// Resume puts a restored database into service. It starts a new epoch and updates the control-plane node's
// record to describe the new machine. It is idempotent.
//
// Resume returns that node's declaration. The declaration has only the control-plane modules, because no
// other modules are in the registry yet.
func Resume(ctx context.Context, in ResumeInput) (out AdoptOutput, err error) {
	err = withPool(ctx, in.Config.Database, func(ctx context.Context, pool *store.Pool) error {
		return runInstallerTransaction(ctx, in.Config, pool, func(c *extension.Context, tx pgx.Tx) error {
			out, err = in.activateRestoredMesh(ctx, c, tx)
			return err
		})
	})
	if err != nil {
		return out, fmt.Errorf("activate the recovered mesh on node %s: %w", in.Backup.Node, err)
	}
	return out, nil
}

func (in ResumeInput) activateRestoredMesh(ctx context.Context, c *extension.Context, tx pgx.Tx) (AdoptOutput, error) {
	pushed, err := delivery.LastPushed(ctx, tx, in.Backup.Node)
	if err != nil {
		return AdoptOutput{}, err
	}
	if pushed != nil && pushed.Epoch == in.Epoch {
		return AdoptOutput{Declaration: *pushed}, nil
	}
	if err := work.ForgetWorkers(ctx, tx); err != nil {
		return AdoptOutput{}, err
	}
	if err := in.reinstateNode(ctx, tx); err != nil {
		return AdoptOutput{}, err
	}
	if in.Rehearsal {
		if err := inventory.KeepOnlyNode(ctx, tx, in.Backup.Node); err != nil {
			return AdoptOutput{}, err
		}
	}
	if err := in.selectControlPlaneVersions(ctx, tx); err != nil {
		return AdoptOutput{}, err
	}
	if err := appbackup.PrepareRecovery(ctx, c, tx, in.backupWithBuilt(), in.Recovers); err != nil {
		return AdoptOutput{}, err
	}
	if err := in.recordRestoreAndRunHooks(ctx, tx); err != nil {
		return AdoptOutput{}, err
	}
	if err := in.recordRestoreTarget(ctx, tx); err != nil {
		return AdoptOutput{}, err
	}
	out, err := in.recordControlPlaneDeclaration(ctx, tx)
	if err != nil {
		return out, err
	}
	return out, inventory.InvalidateAll(ctx, c, tx)
}

// reinstateNode also replaces what the backup says about the node's host, which may be of an earlier release.
func (in ResumeInput) reinstateNode(ctx context.Context, tx pgx.Tx) error {
	if in.Node != nil {
		if err := inventory.ReinstateNode(ctx, tx, *in.Node); err != nil {
			return err
		}
	}
	if in.Host.Agent.Platform == "" {
		return nil
	}
	return inventory.SetPlatform(ctx, tx, in.Backup.Node, in.Host.Agent.Platform, in.Host.Agent.Schema, in.Host.Capabilities)
}

// selectControlPlaneVersions makes the node run only versions of the control plane that the registry has.
func (in ResumeInput) selectControlPlaneVersions(ctx context.Context, tx pgx.Tx) error {
	for _, result := range in.Built {
		if err := builds.Adopt(ctx, tx, adoptedBy, result); err != nil {
			return err
		}
		if err := inventory.ClearLostPin(ctx, tx, in.Backup.Node, result.Module, []string{result.Digest}); err != nil {
			return err
		}
	}
	for _, m := range in.Backup.Held {
		if err := inventory.ClearLostPin(ctx, tx, in.Backup.Node, m.Module, in.restoredDigests()); err != nil {
			return err
		}
	}
	return nil
}

// backupWithBuilt also counts the installer's builds as held, so that a recovery does not send the node their earlier versions.
func (in ResumeInput) backupWithBuilt() backupfile.Summary {
	summary := in.Backup
	summary.Held = slices.Clone(summary.Held)
	for _, result := range in.Built {
		summary.Held = append(summary.Held, backupfile.Module{Module: result.Module, Digest: result.Digest})
	}
	return summary
}

// restoredDigests returns the manifests whose artifacts are in the registry.
func (in ResumeInput) restoredDigests() []string {
	backedUp := make([]string, 0, len(in.Backup.Held)+len(in.Backup.Releases))
	for _, m := range in.backupWithBuilt().Held {
		backedUp = append(backedUp, m.Digest)
	}
	for _, release := range in.Backup.Releases {
		backedUp = append(backedUp, release.Digest)
	}
	return backedUp
}

// Resumed reports whether [Resume] has finished on the restored database at url. Each restore assigns a new
// epoch number, so Resume has finished once the database's epoch equals the given one.
func Resumed(ctx context.Context, url string, epoch int64) (resumed bool, err error) {
	err = withPool(ctx, url, func(ctx context.Context, pool *store.Pool) error {
		current, err := backup.Epoch(ctx, pool)
		if err != nil {
			return err
		}
		resumed = current == epoch
		return nil
	})
	return resumed, err
}

// recordRestoreAndRunHooks records the restore in the database and runs the built-in extensions' AfterRestore
// hooks. The hooks use only tx, so the extensions need no configuration. This code runs in the installer,
// which contains no plugins. The plugins' hooks therefore run later, when the controller starts.
func (in ResumeInput) recordRestoreAndRunHooks(ctx context.Context, tx pgx.Tx) error {
	host, err := newUnconfiguredExtensionHost()
	if err != nil {
		return err
	}
	return host.RecordRestore(ctx, tx, extension.Restore{
		Epoch: in.Epoch, Backup: in.Backup.ID, BackupTime: in.Backup.Made, Node: in.Backup.Node, Manifests: in.restoredDigests(),
		Rehearsal: in.Rehearsal,
	})
}

// recordRestoreTarget updates the database to describe the machine that the backup is being restored onto. It
// stores that machine's address, foundation resources, registry, settings and secrets.
func (in ResumeInput) recordRestoreTarget(ctx context.Context, tx pgx.Tx) error {
	node := in.Backup.Node
	if err := inventory.SetAddress(ctx, tx, node, in.Address); err != nil {
		return err
	}
	if err := inventory.PutFoundation(ctx, tx, node, in.Foundation); err != nil {
		return err
	}
	if err := inventory.PutRegistry(ctx, tx, in.Registry); err != nil {
		return err
	}
	if err := inventory.UseRegistry(ctx, tx, in.Registry.Node); err != nil {
		return err
	}
	if err := in.Config.configureNode(ctx, tx, node, in.Settings, in.Given); err != nil {
		return err
	}
	return in.Config.readdressBuilder(ctx, tx, node)
}

func (c Config) readdressBuilder(ctx context.Context, tx pgx.Tx, node string) error {
	buildsExt := builds.New(builds.Config{
		Admin: c.Admin, Secrets: c.newSecretStore(), BrokerAddress: c.brokerAddress(), Fingerprint: strings.Join(c.Broker.Fingerprints, " "),
		BrokerCA: c.Broker.CA,
	})
	return buildsExt.Readdress(ctx, tx, node)
}

// recordControlPlaneDeclaration signs and stores the control-plane node's first declaration after a restore.
// It includes only the foundation servers and the control-plane modules, which every backup contains.
func (in ResumeInput) recordControlPlaneDeclaration(ctx context.Context, tx pgx.Tx) (AdoptOutput, error) {
	var out AdoptOutput
	node, err := in.Config.composeNode(ctx, tx, in.Backup.Node)
	if err != nil {
		return out, err
	}
	inBackup := func(module string) bool {
		return module == compose.FoundationModule || slices.ContainsFunc(in.Backup.Held, func(m backupfile.Module) bool { return m.Module == module })
	}
	for _, b := range node.Blocked {
		if inBackup(b.Module) {
			out.Blocked = append(out.Blocked, b)
		}
	}
	// The applications' databases are not back yet. A provider would refuse their grants, which fails this declaration, or create
	// an empty database, which a replica on a surviving node would serve.
	next := node.Wanted.WithGrants(parts.Set{}, node.Wanted.Grants(func(g schema.GrantID) bool { return !inBackup(g.Consumer) }))
	for _, p := range node.Wanted.Parts() {
		if p.Kind == parts.Module && !inBackup(p.Name) {
			next = next.WithModule(parts.Set{}, p.Name).WithRecords(node.Wanted, p.Name)
		}
	}
	update := delivery.UpdateTo(node, next)
	update.RetryAll = true
	out.Declaration, err = in.Config.sendToInstaller(ctx, tx, in.Epoch, update)
	return out, err
}

// NextEpoch returns the epoch for a restored mesh, which must exceed all earlier epochs. Adding 1 to the
// backup's epoch is not enough if the same backup is restored twice, so NextEpoch also uses the Unix time.
func NextEpoch(from backupfile.Summary, now time.Time) int64 { return max(from.Epoch+1, now.Unix()) }

// AdoptBuilds records builds that the installer ran for a restored mesh as their modules' current manifests. It is
// idempotent.
func AdoptBuilds(ctx context.Context, config Config, results []schema.Result) error {
	return adoptBuilds(ctx, config, adoptedBy, nil, results)
}

// UpgradeBuilder is the builder's name in the results for [AdoptUpgradeBuilds]. It differs from that of an installation,
// whose builds retention never deletes.
const UpgradeBuilder = "genesis-upgrade"

// AdoptUpgradeBuilds is like [AdoptBuilds] for an upgrade. signingKey verifies the provenance of these results only.
//
// It writes to the database, because the running controller is of an earlier release, and because no API caller may
// supply a build's result.
func AdoptUpgradeBuilds(ctx context.Context, config Config, signingKey ed25519.PublicKey, results []schema.Result) error {
	return adoptBuilds(ctx, config, UpgradeBuilder, signingKey, results)
}

func adoptBuilds(ctx context.Context, config Config, requestedBy string, signingKey ed25519.PublicKey, results []schema.Result) error {
	err := withPool(ctx, config.Database, func(ctx context.Context, pool *store.Pool) error {
		return runInstallerTransaction(ctx, config, pool, func(c *extension.Context, tx pgx.Tx) error {
			for _, result := range results {
				if err := builds.Adopt(ctx, tx, requestedBy, result); err != nil {
					return err
				}
			}
			if signingKey != nil {
				if err := builds.AdoptSigningKey(ctx, tx, requestedBy, signingKey); err != nil {
					return err
				}
			}
			return inventory.InvalidateAll(ctx, c, tx)
		})
	})
	if err != nil {
		return fmt.Errorf("record the installer's builds: %w", err)
	}
	return nil
}

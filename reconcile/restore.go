package reconcile

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/backup"
	"github.com/mesh-control/mesh/reconcile/backup/archive"
	"github.com/mesh-control/mesh/reconcile/builds"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/delivery"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/inventory"
	"github.com/mesh-control/mesh/schema"
)

// ResumeInput is what a restored mesh is told of the machine it goes on.
type ResumeInput struct {
	Config     Config
	Backup     archive.Summary
	Epoch      int64  // that begins
	Address    string // of the first machine now
	Foundation []schema.Resource
	Registry   inventory.Registry // the foundation's
	// Settings of modules on the first machine that follow from where things are now, by module.
	Settings map[string]map[string]string
	Given    []GivenSecret
}

// Resume has a restored mesh go on: the epoch begins, what is known of the first machine is what it
// is now, and the control plane is declared to it, alone: nothing else is in the registry yet. Done
// again it gives the same declaration.
func Resume(ctx context.Context, in ResumeInput) (out AdoptOutput, err error) {
	err = with(ctx, in.Config.Database, func(ctx context.Context, pool *store.Pool) error {
		return offline(ctx, in.Config, pool, func(c *extension.Context, tx pgx.Tx) error {
			out, err = in.resume(ctx, c, tx)
			return err
		})
	})
	if err != nil {
		return out, fmt.Errorf("resume node %s: %w", in.Backup.Node, err)
	}
	return out, nil
}

func (in ResumeInput) resume(ctx context.Context, c *extension.Context, tx pgx.Tx) (AdoptOutput, error) {
	told, err := delivery.LastPushed(ctx, tx, in.Backup.Node)
	if err != nil {
		return AdoptOutput{}, err
	}
	if told != nil && told.Epoch == in.Epoch {
		return AdoptOutput{Declaration: *told}, nil
	}
	if err := in.forget(ctx, tx); err != nil {
		return AdoptOutput{}, err
	}
	if err := in.tell(ctx, tx); err != nil {
		return AdoptOutput{}, err
	}
	out, err := in.first(ctx, tx)
	if err != nil {
		return out, err
	}
	return out, inventory.InvalidateAll(ctx, c, tx)
}

// Resumed says whether the mesh in a database has begun an epoch.
func Resumed(ctx context.Context, url string, epoch int64) (resumed bool, err error) {
	err = with(ctx, url, func(ctx context.Context, pool *store.Pool) error {
		now, err := backup.Epoch(ctx, pool)
		resumed = now == epoch
		return err
	})
	return resumed, err
}

// forget takes out of the database what was true of the first machine and is not of this one, and
// notes what the registry lost. The password of its host's account is the installer's again.
func (in ResumeInput) forget(ctx context.Context, tx pgx.Tx) error {
	held := make([]string, 0, len(in.Backup.Held)+len(in.Backup.Releases))
	for _, m := range in.Backup.Held {
		held = append(held, m.Digest)
	}
	for _, release := range in.Backup.Releases {
		held = append(held, release.Digest)
	}
	for _, step := range []struct {
		sql       string
		arguments []any
	}{
		{`DELETE FROM mesh.reports WHERE node = $1`, []any{in.Backup.Node}},
		{`DELETE FROM mesh.speakers WHERE node = $1`, []any{in.Backup.Node}},
		{`UPDATE mesh.accounts SET password_hash = NULL WHERE node = $1 AND name = 'node.' || $1`, []any{in.Backup.Node}},
		{`UPDATE mesh.manifests SET lost = NOT digest = ANY($1)`, []any{held}},
		{`DELETE FROM mesh.registry_copies`, nil},
		// What the others were told last is not known, and they are to obey this epoch alone: each is behind.
		{`UPDATE mesh.node_state SET pushed_hash = '' WHERE pushed > 0`, nil},
		{`INSERT INTO mesh.epochs (epoch, backup, made_at) VALUES ($1, $2, $3)`, []any{in.Epoch, in.Backup.ID, in.Backup.Made}},
	} {
		if _, err := tx.Exec(ctx, step.sql, step.arguments...); err != nil {
			return fmt.Errorf("forget what the first machine was: %w", err)
		}
	}
	return nil
}

// tell records what this machine has.
func (in ResumeInput) tell(ctx context.Context, tx pgx.Tx) error {
	node := in.Backup.Node
	if _, err := tx.Exec(ctx, `UPDATE mesh.nodes SET address = $2 WHERE name = $1`, node, in.Address); err != nil {
		return fmt.Errorf("record address: %w", err)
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
	for module, settings := range in.Settings {
		if _, err := tx.Exec(ctx, `UPDATE mesh.assignments SET settings = settings || $3 WHERE node = $1 AND module = $2`, node, module, settings); err != nil {
			return fmt.Errorf("settings of %s: %w", module, err)
		}
	}
	keeper := in.Config.keeper()
	for _, secret := range in.Given {
		if err := keeper.Give(ctx, tx, node, secret.Module, secret.Name, secret.Value); err != nil {
			return err
		}
	}
	building := builds.New(builds.Config{
		Admin: in.Config.Admin, Secrets: keeper, BrokerAddress: in.Config.brokerAddress(), Fingerprint: strings.Join(in.Config.Broker.Fingerprints, " "),
	})
	return building.Readdress(ctx, tx, node)
}

// first composes the node, and tells it of that what the registry has.
func (in ResumeInput) first(ctx context.Context, tx pgx.Tx) (AdoptOutput, error) {
	var out AdoptOutput
	node := in.Backup.Node
	if _, err := delivery.Compose(ctx, tx, in.Config.keeper(), extension.Section{}, node); err != nil {
		return out, err
	}
	whole, blocked, err := delivery.Composed(ctx, tx, node)
	if err != nil {
		return out, err
	}
	has := func(module string) bool {
		return module == compose.FoundationModule || slices.ContainsFunc(in.Backup.Held, func(m archive.Module) bool { return m.Module == module })
	}
	for _, b := range blocked {
		if has(b.Module) {
			out.Blocked = append(out.Blocked, b)
		}
	}
	if whole, err = only(whole, has); err != nil {
		return out, err
	}
	var generation int64
	err = tx.QueryRow(ctx, `SELECT coalesce(max(generation), 0) + 1 FROM mesh.declarations WHERE node = $1`, node).Scan(&generation)
	if err != nil {
		return out, fmt.Errorf("read the last generation: %w", err)
	}
	if out.Declaration, err = delivery.Sign(in.Config.DeclarationKey, in.Epoch, whole, generation); err != nil {
		return out, err
	}
	return out, delivery.Record(ctx, tx, out.Declaration, adoptedBy)
}

// only leaves some modules in a declaration.
func only(declaration schema.Declaration, has func(module string) bool) (schema.Declaration, error) {
	declaration.Modules = maps.Clone(declaration.Modules)
	maps.DeleteFunc(declaration.Modules, func(module, _ string) bool { return !has(module) })
	declaration.Resources = slices.DeleteFunc(slices.Clone(declaration.Resources), func(r schema.Resource) bool {
		module, _, _ := strings.Cut(r.ID, "/")
		return !has(module)
	})
	var err error
	declaration.Hash, err = schema.HashDeclaration(declaration)
	return declaration, err
}

// NextEpoch is that which a restore begins: after every one before it, whatever became of a mesh that
// was restored from the same backup.
func NextEpoch(from archive.Summary, now time.Time) int64 { return max(from.Epoch+1, now.Unix()) }

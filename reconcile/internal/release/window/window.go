// Package window ends the time in which the previous release's controller can return. It does so once every node of the controller runs
// this release and is healthy. The finishing migrations then run, and composition refuses a controller of a lower protocol.
package window

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/release/delivery"
	"github.com/mesh-control/mesh/schema"
)

const (
	workKind = "window.close"
	workKey  = "controller"
	module   = "controller"
)

// Extension returns the extension for the controller to register. migrations lists those of all extensions.
func Extension(migrations func() []store.Migration) extension.Extension {
	run := func(ctx context.Context, run *extension.Run, _ string) (outcome string, err error) {
		err = run.Tx(ctx, func(tx pgx.Tx) (err error) {
			outcome, err = closeIfUpgraded(ctx, run.Context, tx, migrations())
			return err
		})
		return outcome, err
	}
	return extension.Extension{
		Name: "rollback-window", Requires: []string{"inventory", "delivery", "releases"},
		Reconcilers: []extension.Reconciler{{Name: workKind, Run: run}},
		Start: func(ctx context.Context, c *extension.Context) error {
			return c.Transact(ctx, func(tx pgx.Tx) error { return c.Work.Enqueue(ctx, tx, workKind, workKey, time.Time{}) })
		},
	}
}

func closeIfUpgraded(ctx context.Context, c *extension.Context, tx pgx.Tx, migrations []store.Migration) (outcome string, _ error) {
	if err := inventory.LockAssignments(ctx, tx); err != nil { // no rollback can start now
		return "", err
	}
	if err := delivery.CatchUp(ctx, tx); err != nil {
		return "", err
	}
	versions, err := delivery.SentVersions(ctx, tx, module)
	if err != nil {
		return "", err
	}
	nodes := slices.Collect(maps.Keys(versions))
	upgraded, err := isUpgraded(ctx, tx, nodes)
	if err != nil || !upgraded {
		return extension.SyncAgain, err
	}
	if err := store.Finish(ctx, tx, extension.Schema, migrations); err != nil {
		return "", err
	}
	if len(nodes) == 0 { // the controller is no module, so it has no rollback to refuse
		return extension.Done, nil
	}
	raised, err := inventory.RaiseControllerProtocol(ctx, tx, schema.Protocol)
	if err != nil || !raised {
		return extension.Done, err
	}
	return extension.Done, inventory.InvalidateAll(ctx, c, tx)
}

// isUpgraded reports whether the controller has no unfinished release, and runs this protocol on all of its nodes.
func isUpgraded(ctx context.Context, tx pgx.Tx, names []string) (bool, error) {
	releasing, err := store.Value[bool](ctx, tx, "look for a release of the controller",
		`SELECT EXISTS (SELECT FROM mesh.releases WHERE finished_at IS NULL AND $1 = ANY(locks))`, module)
	if err != nil || releasing {
		return false, err
	}
	nodes, err := delivery.ReadPushedBriefly(ctx, tx, names)
	if err != nil {
		return false, err
	}
	for _, node := range nodes {
		if node.Running(module).Outcome != api.NodeApplied || !node.Serves(module) {
			return false, nil
		}
		if compose.DeclaredProtocol(module, node.ResourcesOf(module)) < schema.Protocol {
			return false, nil
		}
	}
	return true, nil
}

// Package history is the controller extension that prunes old database rows. Every hour it calls
// each [extension.Extension.Prune] hook. The built-in hooks delete everything beyond these limits ([Default]):
//
//   - events: 7 days, or up to 30 days while a consumer has not read them
//   - rejected messages: 30 days, and at most 10,000
//   - declarations: the newest 50 per node, those it runs or can roll back to
//     (mesh.standing_declarations), and those that introduced its last pushed manifests
//   - build logs: the newest 1 GiB, measured after compression
//
// Build results are never deleted. They are small without their logs, and later queries need them.
package history

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/extension"
)

// Bounds limits how much history, such as events, declarations and build logs, the controller retains.
type Bounds extension.PruneLimits

// Default holds the controller's limits on how much history, such as events and build logs, is retained.
var Default = Bounds{
	Batch: 1000, Events: 7 * 24 * time.Hour, UnreadEvents: 30 * 24 * time.Hour,
	Refused: 30 * 24 * time.Hour, RefusedCount: 10_000, Declarations: 50, Logs: 1 << 30,
}

// workPrune names the reconciler that deletes old database rows. It runs separately for each extension, keyed
// by the extension's name, so that one failure does not delay the others. A periodic run with the key
// allExtensions enqueues those runs.
const (
	workPrune     = "history.prune"
	allExtensions = "*"
)

// Extension returns the extension for the controller to register.
func Extension(bounds Bounds) extension.Extension {
	return extension.Extension{Name: "history", Reconcilers: []extension.Reconciler{{
		Name: workPrune, ShardBy: extension.ShardNone, Run: bounds.pruneExtensionHistory,
		Periodic: []extension.Periodic{{Key: allExtensions, Every: time.Hour}},
	}}}
}

func (b Bounds) pruneExtensionHistory(ctx context.Context, run *extension.Run, extensionName string) (string, error) {
	var more bool
	err := run.Tx(ctx, func(tx pgx.Tx) (err error) {
		if extensionName == allExtensions {
			return run.Work.EnqueueMany(ctx, tx, workPrune, run.Registry.Extensions())
		}
		more, err = run.Prune(ctx, tx, extensionName, extension.PruneLimits(b))
		return err
	})
	if more {
		return extension.SyncAgain, err
	}
	return extension.Done, err
}

// Package history is the controller extension that prunes old database rows. Every hour it
// deletes, in batches, everything beyond these limits ([Default]):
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
	"embed"
	"fmt"
	"path"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/extension"
)

//go:embed sql/*.sql
var files embed.FS

// Bounds are the retention limits for each kind of history.
type Bounds struct {
	Batch        int           // maximum rows deleted per transaction
	Events       time.Duration // maximum age of events that all consumers have read
	UnreadEvents time.Duration // maximum age of unread events
	Refused      time.Duration // maximum age of rejected messages
	RefusedCount int
	Declarations int   // declarations retained per node
	Logs         int64 // total size of build logs in bytes
}

// Default holds the limits that the controller uses.
var Default = Bounds{
	Batch: 1000, Events: 7 * 24 * time.Hour, UnreadEvents: 30 * 24 * time.Hour,
	Refused: 30 * 24 * time.Hour, RefusedCount: 10_000, Declarations: 50, Logs: 1 << 30,
}

// workPrune is the work kind for pruning. Its key is the kind of history.
const workPrune = "history.prune"

const pruneInterval = time.Hour

// Extension returns the extension for the controller to register.
func Extension(bounds Bounds) extension.Extension {
	kinds := map[string][]any{
		"events":       {bounds.Batch, bounds.Events, bounds.UnreadEvents},
		"refused":      {bounds.Batch, bounds.Refused, bounds.RefusedCount},
		"declarations": {bounds.Batch, bounds.Declarations},
		"logs":         {bounds.Batch, bounds.Logs},
	}
	prune := extension.Reconciler{Name: workPrune, ShardBy: extension.ShardNone}
	for kind := range kinds {
		prune.Periodic = append(prune.Periodic, extension.Periodic{Key: kind, Every: pruneInterval})
	}
	prune.Run = func(ctx context.Context, run *extension.Run, kind string) (string, error) {
		arguments, ok := kinds[kind]
		if !ok {
			return extension.Done, nil // queued by a different release
		}
		sql, err := files.ReadFile(path.Join("sql", kind+".sql"))
		if err != nil {
			return "", err
		}
		var removed int64
		err = run.Tx(ctx, func(tx pgx.Tx) error {
			tag, err := tx.Exec(ctx, strings.TrimSpace(string(sql)), arguments...)
			removed = tag.RowsAffected()
			return err
		})
		if err != nil {
			return "", fmt.Errorf("prune %s: %w", kind, err)
		}
		if removed == int64(bounds.Batch) {
			return extension.SyncAgain, nil
		}
		return extension.Done, nil
	}
	return extension.Extension{Name: "history", Requires: []string{"inventory", "builds", "delivery"}, Reconcilers: []extension.Reconciler{prune}}
}

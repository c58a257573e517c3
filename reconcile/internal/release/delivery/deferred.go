package delivery

import (
	"context"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
)

// ReserveGenerations returns, by node, the generations by which clients watch a push. They need not know about releases.
func ReserveGenerations(ctx context.Context, tx pgx.Tx, nodes []string, release int64) (reserved map[string]int64, err error) {
	return store.Value[map[string]int64](ctx, tx, fmt.Sprintf("reserve the generations of push %d", release), `
WITH locked AS (SELECT node, pushed FROM mesh.node_state WHERE node = ANY($1) ORDER BY node COLLATE "C" FOR UPDATE),
added AS (
  INSERT INTO mesh.deferred_pushes (node, reserved, release, message)
  SELECT s.node, 1 + greatest(s.pushed, r.seen, (SELECT max(reserved) FROM mesh.deferred_pushes WHERE node = s.node)), $2, 'queued'
  FROM locked s LEFT JOIN mesh.reports r USING (node) RETURNING node, reserved)
SELECT jsonb_object_agg(node, reserved) FROM added`, nodes, release)
}

// RecordPushFailures stores, by node, the results that clients get in place of the nodes' own reports.
func RecordPushFailures(ctx context.Context, tx pgx.Tx, release int64, failures map[string]api.NodePush) error {
	return store.Exec(ctx, tx, fmt.Sprintf("record the failures of push %d", release),
		`UPDATE mesh.deferred_pushes SET failure = $2::jsonb->node WHERE release = $1 AND $2::jsonb ? node`, release, failures)
}

// UpdateDeferredPush shows a release's progress to the clients that watch its push.
func (d *Delivery) UpdateDeferredPush(ctx context.Context, c *extension.Context, tx pgx.Tx, release api.Release) error {
	_, err := tx.Exec(ctx, `
UPDATE mesh.deferred_pushes SET message = $2, sent = CASE WHEN $3 THEN coalesce(($4::jsonb->>node)::bigint, 0) END WHERE release = $1`,
		release.ID, release.Message, release.Done(), release.PushedGenerations())
	if err != nil {
		return fmt.Errorf("update the pushes of release %d: %w", release.ID, err)
	}
	c.AfterCommit(tx, d.changed.Notify)
	return nil
}

// deferredPush is a row of mesh.deferred_pushes.
type deferredPush struct {
	Release int64         `json:"release"`
	Sent    *int64        `json:"sent"`
	Message string        `json:"message"`
	Failure *api.NodePush `json:"failure"`
}

// readDeferredPushes returns, by node, the pushes that reserved the given generations.
func readDeferredPushes(ctx context.Context, q inventory.Queryer, generations map[string]int64) (all map[string]deferredPush, err error) {
	return store.Value[map[string]deferredPush](ctx, q, "look up deferred pushes", `
SELECT coalesce(jsonb_object_agg(node, to_jsonb(p)), '{}') FROM mesh.deferred_pushes p
WHERE (node, reserved) IN (SELECT key, value::bigint FROM jsonb_each($1))`, generations)
}

// watchedPushStatus is like pushStatus, but follows the deferred push that reserved the generation, unless that is zero.
func (f nodeStatus) watchedPushStatus(
	ctx context.Context, q inventory.Queryer, generation int64, deferred deferredPush, now time.Time,
) (api.NodePush, bool, error) {
	unsent := api.NodePush{Node: f.Name, Release: deferred.Release, Message: deferred.Message}
	switch {
	case deferred.Release == 0, deferred.Sent == nil && f.Clones != nil: // delivery to cloned machines is paused
	case deferred.Sent == nil:
		unsent.State, unsent.Generation = api.PushWaiting, generation
		return unsent, false, nil
	case deferred.Failure != nil:
		failure := *deferred.Failure
		failure.Release = deferred.Release
		failure.Generation = *deferred.Sent
		return failure, true, nil
	case *deferred.Sent == 0:
		unsent.State = api.PushLeft
		return unsent, true, nil
	default:
		generation = *deferred.Sent
	}
	push, done := f.pushStatus(generation, now)
	push.Release = deferred.Release
	if push.State == api.PushSuperseded {
		err := attachRecordedOutcome(ctx, q, f.PushedEpoch, &push)
		return push, done, err
	}
	return push, done, nil
}

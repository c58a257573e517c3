package delivery

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/schema"
)

// Long-poll timing for watchPushes.
const (
	watchTimeout      = 10 * time.Second
	watchPollInterval = 500 * time.Millisecond // database poll interval, to notice reports that another controller stored
	// watchPauseFactor is the pause between two reads, as a multiple of the first one's duration. Without it,
	// watching a large push would keep a processor busy, because every report wakes the watcher.
	watchPauseFactor = 20
	maxWatchPause    = time.Second
	// watchCheckInterval is how often a pause checks whether it can end early, which costs much less than a read.
	watchCheckInterval = 50 * time.Millisecond
)

// watchPushes waits until every node has a final result, any node's state changes, or watchTimeout expires.
func (d *Delivery) watchPushes(ctx context.Context, c *extension.Context, in api.DeliveryWatchIn) (api.DeliveryWatchOut, error) {
	ctx, cancel := c.Linger(ctx, watchTimeout)
	defer cancel()
	var before string
	for round := 0; ; round++ {
		wake, start := d.changed.Next(), time.Now()
		out, states, err := readPushStatuses(context.WithoutCancel(ctx), c, in.Generations)
		if round == 0 {
			before = states
		}
		if err != nil {
			return out, err
		}
		if out.Done || in.NoWait || states != before || ctx.Err() != nil {
			return out, nil
		}
		poll := time.After(watchPollInterval)
		PauseUntilApplied(ctx, c.Store, in.Generations, min(watchPauseFactor*time.Since(start), maxWatchPause))
		select {
		case <-ctx.Done():
		case <-wake:
		case <-poll:
		}
	}
}

// PauseUntilApplied returns after limit, or as soon as every node has applied its generation.
func PauseUntilApplied(ctx context.Context, q inventory.Queryer, generations map[string]int64, limit time.Duration) {
	backoff.SleepWhile(ctx, limit, watchCheckInterval, func() bool {
		pending, err := store.Value[bool](context.WithoutCancel(ctx), q, "check for unapplied pushes", `
SELECT EXISTS (SELECT FROM jsonb_each($1) w (node, generation) JOIN mesh.reports USING (node) WHERE applied < generation::bigint)`, generations)
		return err == nil && pending // the next read reports the error
	})
}

// readPushStatuses returns the status of the given generation of each node, and a summary that changes with them.
func readPushStatuses(ctx context.Context, c *extension.Context, generations map[string]int64) (api.DeliveryWatchOut, string, error) {
	out := api.DeliveryWatchOut{Nodes: []api.NodePush{}, Done: true}
	all, err := readPushProgress(ctx, c.Store, slices.Collect(maps.Keys(generations)))
	if err != nil {
		return out, "", err
	}
	deferred, err := readDeferredPushes(ctx, c.Store, generations)
	if err != nil {
		return out, "", err
	}
	var states strings.Builder
	for _, f := range all {
		push, done, err := f.watchedPushStatus(ctx, c.Store, generations[f.Name], deferred[f.Name], c.Clock.Now())
		if err != nil {
			return out, "", err
		}
		if push.Release != 0 {
			states.WriteString(push.Message) // a release's progress is a change too
		}
		states.WriteString(push.State + " ")
		out.Nodes, out.Done = append(out.Nodes, push), out.Done && done
	}
	if out.Done {
		err = addResultWarnings(ctx, c.Store, out.Nodes)
	}
	return out, states.String(), err
}

// readPushProgress is like readNodeStatuses, but reads only the fields that pushStatus and isBehind need. It is
// called many times during a push, so it reads no declaration, and a report's body only if the node may have failed.
func readPushProgress(ctx context.Context, q inventory.Queryer, names []string) ([]nodeStatus, error) {
	rows, err := q.Query(ctx, `
SELECT n.name, `+inventory.ClonesColumn()+`, nullif(s.blocked, '[]'), coalesce(s.hash, ''), coalesce(s.pushed, 0), coalesce(s.pushed_hash, ''),
  coalesce((SELECT max(epoch) FROM mesh.declarations WHERE node = n.name), 0), r.received_at,
  coalesce(r.epoch, 0), coalesce(r.seen, 0), coalesce(r.applied, 0), coalesce(r.applied_hash, ''), coalesce(r.outcome, ''), coalesce(r.cause, ''),
  CASE WHEN r.outcome <> 'applied' THEN coalesce((r.body->>'refused')::bigint, 0) ELSE 0 END,
  CASE WHEN r.outcome NOT IN ('applied', '') OR (r.seen < s.pushed AND r.received_at > s.pushed_at)
    THEN nullif(r.body->'inventory', 'null') - $2::text[] END
FROM mesh.nodes n LEFT JOIN mesh.node_state s ON s.node = n.name LEFT JOIN mesh.reports r ON r.node = n.name
WHERE n.name IN (SELECT unnest($1::text[])) ORDER BY n.name`, names, bulkyInventory)
	if err != nil {
		return nil, fmt.Errorf("read the progress of pushes: %w", err)
	}
	return pgx.AppendRows(make([]nodeStatus, 0, len(names)), rows, func(row pgx.CollectableRow) (f nodeStatus, err error) {
		r := &schema.Report{}
		err = row.Scan(&f.Name, &f.Clones, &f.Blocked, &f.Hash, &f.Pushed, &f.PushedHash, &f.PushedEpoch, &f.ReceivedAt,
			&r.Epoch, &r.Seen, &r.Applied, &r.AppliedHash, &r.Outcome, &r.Cause, &r.Refused, &r.Inventory)
		if f.ReceivedAt != nil {
			f.Report = r
		}
		return f.toStatus(), err
	})
}

// pushStatus returns the status of a push, and true if the caller should stop waiting. The wait ends when the
// node reports a result, receives a newer generation or stops reporting. It also ends if several machines
// claim to be this node.
func (f nodeStatus) pushStatus(generation int64, now time.Time) (api.NodePush, bool) {
	push := api.NodePush{Node: f.Name, Generation: generation, State: api.PushWaiting, Blocked: f.Blocked}
	if f.hasReport {
		push.LastReport = f.received
	}
	outcome, cause := f.node.PushOutcome(generation)
	switch {
	case f.Clones != nil:
		push.Message = f.duplicateNodeIdentityMessage() + "; delivery is paused: " + f.remedyForClonedNode()
		return push, true
	case !f.hasReport:
		push.Message = "its host has never reported; the push will be applied when it connects"
		return push, true
	case outcome != "":
		push.State, push.Message = outcome, cause
		if f.node.CannotSave(generation) {
			push.Fault = f.report.Unsaved().Fault
		} else if api.ApplyFailed(outcome) {
			push.Fault = f.report.Faults()[f.node.Failures().Resource]
		}
		if outcome == api.NodeApplied && now.Sub(f.received) > api.SilentAfter {
			push.Message = "as of its last report at " + f.received.UTC().Format(time.RFC3339) + "; the node is unreachable now"
		}
		return push, true
	case max(f.report.Seen, f.report.Applied) > generation || (f.Pushed > generation && f.report.Refused == f.Pushed):
		push.State = api.PushSuperseded
		push.Message = fmt.Sprintf("generation %d replaced it before the node reported a result; see mesh node history %s", max(f.report.Seen, f.Pushed), f.Name)
		return push, true
	case now.Sub(f.received) > api.SilentAfter:
		push.Message = "its host is silent, last report at " + f.received.UTC().Format(time.RFC3339) + "; the push will be applied when it reconnects"
		return push, true
	case f.report.Seen < generation:
		push.Message = "sent, but not yet received by the host"
	default:
		push.Message = "received, but not yet applied"
	}
	return push, false
}

// attachRecordedOutcome loads the outcome of a superseded push from the push history. If the node never
// reported an outcome, push is left unchanged.
func attachRecordedOutcome(ctx context.Context, q inventory.Queryer, epoch int64, push *api.NodePush) error {
	err := q.QueryRow(ctx, `SELECT outcome, cause FROM mesh.declarations WHERE node = $1 AND epoch = $2 AND generation = $3 AND outcome <> ''`,
		push.Node, epoch, push.Generation).Scan(&push.State, &push.Message)
	if err != nil && !errors.Is(err, pgx.ErrNoRows) {
		return fmt.Errorf("read the outcome of generation %d on node %s: %w", push.Generation, push.Node, err)
	}
	return nil
}

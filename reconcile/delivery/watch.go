package delivery

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/inventory"
)

// Long-poll timing for watchPushes.
const (
	watchTimeout      = 10 * time.Second
	watchPollInterval = 500 * time.Millisecond // database poll interval, to notice reports that another controller stored
)

// notifyWatchers wakes all pending watchPushes calls.
func (d *Delivery) notifyWatchers() {
	d.mu.Lock()
	defer d.mu.Unlock()
	close(d.changed)
	d.changed = make(chan struct{})
}

// nextReportSignal returns a channel that is closed when this controller next stores a node's report.
func (d *Delivery) nextReportSignal() <-chan struct{} {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.changed
}

// watchPushes waits until every node has a final result, any node's state changes, or watchTimeout expires.
func (d *Delivery) watchPushes(ctx context.Context, c *extension.Context, in api.DeliveryWatchIn) (api.DeliveryWatchOut, error) {
	ctx, cancel := c.Linger(ctx, watchTimeout)
	defer cancel()
	names := slices.Sorted(maps.Keys(in.Generations))
	var before string
	for round := 0; ; round++ {
		wake := d.nextReportSignal()
		all, err := readNodeStatuses(context.WithoutCancel(ctx), c.Store, names)
		if err != nil {
			return api.DeliveryWatchOut{}, err
		}
		deferred, err := readDeferredPushes(context.WithoutCancel(ctx), c.Store, in.Generations)
		if err != nil {
			return api.DeliveryWatchOut{}, err
		}
		out := api.DeliveryWatchOut{Nodes: []api.NodePush{}, Done: true}
		states := ""
		for _, f := range all {
			push, done, err := f.watchedPushStatus(context.WithoutCancel(ctx), c.Store, in.Generations[f.Name], deferred[f.Name], c.Clock.Now())
			if err != nil {
				return out, err
			}
			if push.Release != 0 {
				states += push.Message // a release's progress is a change too
			}
			out.Nodes = append(out.Nodes, push)
			out.Done = out.Done && done
			states += push.State + " "
		}
		if round == 0 {
			before = states
		}
		if out.Done || states != before || ctx.Err() != nil {
			return out, nil
		}
		select {
		case <-ctx.Done():
		case <-wake:
		case <-time.After(watchPollInterval):
		}
	}
}

// pushStatus returns the status of a push, and true if the caller should stop waiting. The wait ends when the
// node reports a result, receives a newer generation or stops reporting. It also ends if several machines
// claim to be this node.
func (f nodeStatus) pushStatus(generation int64, now time.Time) (api.NodePush, bool) {
	push := api.NodePush{Node: f.Name, Generation: generation, State: api.PushWaiting, Blocked: f.Blocked}
	if f.hasReport {
		push.LastReport = f.received
	}
	outcome, cause := f.generationOutcome(generation)
	switch {
	case f.Clones != nil:
		push.Message = f.duplicateNodeIdentityMessage() + "; delivery is paused: " + f.remedyForClonedNode()
		return push, true
	case !f.hasReport:
		push.Message = "its host has never reported; the push will be applied when it connects"
		return push, true
	case outcome != "":
		push.State, push.Message = outcome, cause
		if ignored := describeIgnoredSections(f.PushedSections); outcome == api.NodeApplied && ignored != "" {
			push.Message = "warning: " + ignored
		}
		if outcome == api.NodeApplied && now.Sub(f.received) > api.SilentAfter {
			push.Message = "as of its last report at " + f.received.UTC().Format(time.RFC3339) + "; the node is unreachable now"
		}
		return push, true
	case max(f.report.Seen, f.report.Applied) > generation || f.Pushed > generation && f.report.Refused == f.Pushed:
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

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

// The limits of a watch.
const (
	watchFor  = 10 * time.Second
	watchPoll = 500 * time.Millisecond // beneath the wake-ups, for what another process recorded
)

// changed wakes whoever watches.
func (d *Delivery) changed() {
	d.mu.Lock()
	defer d.mu.Unlock()
	close(d.news)
	d.news = make(chan struct{})
}

func (d *Delivery) wake() <-chan struct{} {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.news
}

// watch waits until every node has settled on its generation, or something changed, or for a
// while.
func (d *Delivery) watch(ctx context.Context, c *extension.Context, in api.DeliveryWatchIn) (api.DeliveryWatchOut, error) {
	ctx, cancel := c.Linger(ctx, watchFor)
	defer cancel()
	names := slices.Sorted(maps.Keys(in.Generations))
	var before string
	for round := 0; ; round++ {
		wake := d.wake()
		all, err := readFacts(context.WithoutCancel(ctx), c.Store, names)
		if err != nil {
			return api.DeliveryWatchOut{}, err
		}
		out := api.DeliveryWatchOut{Nodes: []api.NodePush{}, Done: true}
		states := ""
		for _, f := range all {
			push, settled := f.settled(in.Generations[f.Name], c.Clock.Now())
			if push.State == api.PushSuperseded {
				if err := recordedOutcome(context.WithoutCancel(ctx), c.Store, f.ToldEpoch, &push); err != nil {
					return out, err
				}
			}
			out.Nodes = append(out.Nodes, push)
			out.Done = out.Done && settled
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
		case <-time.After(watchPoll):
		}
	}
}

// settled says what became of a generation on a node, and whether there is anything to wait
// for: not on a node that is silent. A newer generation that the node has seen supersedes an
// older one.
func (f facts) settled(generation int64, now time.Time) (api.NodePush, bool) {
	push := api.NodePush{Node: f.Name, Generation: generation, State: api.PushWaiting, Blocked: f.Blocked}
	if f.heard {
		push.LastReport = f.received
	}
	outcome, cause := f.outcome(generation)
	switch {
	case f.Clones != nil:
		push.Message = f.cloned() + "; neither is told anything new: " + f.keepOne()
		return push, true
	case !f.heard:
		push.Message = "its host has never reported; it takes what was pushed when it does"
		return push, true
	case outcome != "":
		push.State, push.Message = outcome, cause
		if outcome == api.NodeApplied && now.Sub(f.received) > api.SilentAfter {
			push.Message = "as of its last report at " + f.received.UTC().Format(time.RFC3339) + "; the node is unreachable now"
		}
		return push, true
	case max(f.report.Seen, f.report.Applied) > generation || f.Pushed > generation && f.report.Refused == f.Pushed:
		push.State = api.PushSuperseded
		push.Message = fmt.Sprintf("generation %d replaced it before the node reported a result; see mesh node history %s", max(f.report.Seen, f.Pushed), f.Name)
		return push, true
	case now.Sub(f.received) > api.SilentAfter:
		push.Message = "its host is silent, last heard " + f.received.UTC().Format(time.RFC3339) + "; it takes what was pushed when it is back"
		return push, true
	case f.report.Seen < generation:
		push.Message = "sent, and not seen by its host yet"
	default:
		push.Message = "seen, and not applied yet"
	}
	return push, false
}

// recordedOutcome fills in the result of a superseded push, if the node reported one earlier.
func recordedOutcome(ctx context.Context, q inventory.Queryer, epoch int64, push *api.NodePush) error {
	err := q.QueryRow(ctx, `SELECT outcome, cause FROM mesh.declarations WHERE node = $1 AND epoch = $2 AND generation = $3 AND outcome <> ''`,
		push.Node, epoch, push.Generation).Scan(&push.State, &push.Message)
	if err != nil && !errors.Is(err, pgx.ErrNoRows) {
		return fmt.Errorf("read the outcome of generation %d of %s: %w", push.Generation, push.Node, err)
	}
	return nil
}

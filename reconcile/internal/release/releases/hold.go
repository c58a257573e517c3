package releases

import (
	"context"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/moduledata"
	"github.com/mesh-control/mesh/reconcile/internal/model/queue"
)

// readQueue returns the hold and the releases that precede r.
func (r *release) readQueue(ctx context.Context, q extension.Queryer) (*moduledata.Hold, []api.Release, error) {
	holds, err := moduledata.Holds(ctx, q)
	if err != nil {
		return nil, nil, err
	}
	ahead, err := releasesAhead(ctx, q, r)
	return r.findHold(holds), ahead, err
}

// findHold returns the hold on a release's module that was taken before the release was requested, or nil.
// No release waits for a removal, because the planner refuses it.
func (r *release) findHold(holds map[string]moduledata.Hold) *moduledata.Hold {
	hold, held := holds[r.Module]
	if !held || queue.Decide(entryOf(r.Release), []queue.Entry{hold.Entry()}).Action != queue.Wait {
		return nil
	}
	return &hold
}

// checkQueue reports whether a queued release waits for an earlier change; see [release.noteWait].
func (r *release) checkQueue(ctx context.Context, q extension.Queryer) (waits bool, _ error) {
	hold, ahead, err := r.readQueue(ctx, q)
	if err != nil {
		return false, err
	}
	return r.noteWait(hold, ahead), nil
}

// noteWait records what the release waits for and its position, and reports whether it waits.
func (r *release) noteWait(hold *moduledata.Hold, ahead []api.Release) bool {
	others := entriesOf(ahead)
	if hold != nil {
		others = append(others, hold.Entry())
	}
	decision := queue.Decide(r.entry(), others)
	if decision.Action == queue.Run {
		return false
	}
	r.Message = "waiting for " + decision.Cause.Name
	r.Position = 1
	for _, earlier := range ahead {
		if earlier.State == api.ReleaseQueued {
			r.Position++
		}
	}
	return true
}

// checkCancellable refuses to cancel a release that is a step of a restore or move.
func checkCancellable(ctx context.Context, q extension.Queryer, id int64) error {
	r, err := load(ctx, q, id)
	if err != nil || !r.WithData {
		return err
	}
	hold, _, err := r.readQueue(ctx, q)
	if hold == nil {
		return err
	}
	return &api.Error{Code: api.CodeConflict, Message: r.Name() + " is a step of " + hold.String(), Remedy: hold.Remedy()}
}

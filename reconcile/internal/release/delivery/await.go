package delivery

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/mesh-control/mesh/internal/work"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
)

const (
	// composeTimeout limits how long [Delivery.Await] waits without progress, and maxComposeWait how long it waits in all.
	composeTimeout = 10 * time.Second
	maxComposeWait = time.Minute
)

// Await waits until the named nodes' declarations have been recomputed, so that callers see their own recent
// changes. A nil list means all nodes. After 10 seconds without progress, Await stops waiting and returns nil.
func (d *Delivery) Await(ctx context.Context, c *extension.Context, names []string) error {
	if err := catchUp(ctx, c); err != nil {
		return err
	}
	start := time.Now()
	progressed, fewest := start, 0
	for {
		var idle <-chan struct{}
		if queue, ok := c.Work.(*work.Queue); ok {
			idle = queue.NextIdle()
		}
		pending, err := countPendingCompositions(ctx, c.Store, names)
		if err != nil {
			return err
		}
		if fewest == 0 || pending < fewest {
			fewest = pending
			progressed = time.Now()
		}
		if pending == 0 || time.Since(progressed) > composeTimeout || time.Since(start) > maxComposeWait {
			return nil
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-idle:
		case <-time.After(50 * time.Millisecond): // another controller may do the work
		}
	}
}

// countPendingCompositions counts the queued work that may still change the nodes' declarations. Three kinds of
// work can: recomputing a declaration, choosing nodes for a module, and copying a build to the active
// registry. Work that has failed once counts too, because after a deadlock or lost connection the retry succeeds.
func countPendingCompositions(ctx context.Context, q inventory.Queryer, nodes []string) (int, error) {
	keys, err := work.Pending(ctx, q, work.Filter{
		Kinds: map[string][]string{extension.ComposeKind: nodes, extension.FollowKind: nil, extension.PlaceKind: nil},
		Ready: true, Retries: 1,
	})
	return len(keys), err
}

// ListUncomposed returns the nodes whose composition fails, or has not ended although [Delivery.Await] has waited for it. A change that
// has arrived after a shorter wait belongs to the next plan.
func ListUncomposed(
	ctx context.Context, q inventory.Queryer, nodes []string, waited time.Duration,
) (uncomposed []api.UncomposedNode, _ error) {
	causes, err := work.LastErrors(ctx, q, extension.ComposeKind, nodes)
	if err != nil {
		return nil, err
	}
	for _, node := range slices.Sorted(maps.Keys(causes)) {
		if causes[node] != "" || waited >= composeTimeout {
			uncomposed = append(uncomposed, api.UncomposedNode{Node: node, Error: causes[node]})
		}
	}
	return uncomposed, nil
}

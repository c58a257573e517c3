package releases

import (
	"context"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/release/delivery"
	"github.com/mesh-control/mesh/reconcile/internal/release/plan"
)

// publishHeldBack publishes one event for each module that a push has held back, also on the nodes that the client has left out for that
// reason. It omits the holds that end by themselves, and those whose cause has an event of its own.
func publishHeldBack(ctx context.Context, c *extension.MethodContext, results []api.NodePush) error {
	all, err := delivery.ReadBlocked(ctx, c.Tx)
	if err != nil {
		return err
	}
	for _, result := range results {
		all = append(all, result.Blocked...)
	}
	var events []extension.Event
	published := map[string]bool{}
	for _, b := range selectionOf(c, nil, false).KeepSelected(all) {
		if published[b.Module] || !plan.NeedsAlert(b) {
			continue
		}
		published[b.Module] = true
		events = append(events, extension.Event{
			Type: "release.held", Subject: extension.Resource{Type: "module", ID: b.Module},
			Data: map[string]string{"by": c.Caller.Name, "reason": b.Reason, "message": b.Message, "next": "mesh why " + b.Module},
		})
	}
	if len(events) == 0 {
		return nil
	}
	return c.Events.Publish(ctx, c.Tx, events...)
}

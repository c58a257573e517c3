package delivery

import (
	"context"
	"slices"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// publishHeldBack publishes one event for each module that a push has held back, also on the nodes that the client has left out for that
// reason. It omits the holds that end by themselves, and those whose cause has an event of its own.
func publishHeldBack(ctx context.Context, c *extension.MethodContext, results []api.NodePush) error {
	all, err := store.Value[[]api.Blocked](ctx, c.Tx, "list the modules that are held back",
		`SELECT jsonb_agg(DISTINCT b) FROM mesh.node_state, jsonb_array_elements(blocked) b WHERE blocked <> '[]'`)
	if err != nil {
		return err
	}
	for _, result := range results {
		all = append(all, result.Blocked...)
	}
	silent := []string{RolledBack, beingScaled, dataBusy, awaitsProvider, awaitsConsumer, awaitsSuccessor}
	var events []extension.Event
	published := map[string]bool{}
	for _, b := range selectionOf(c).keepSelected(all) {
		if published[b.Module] || slices.Contains(silent, b.Reason) {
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

package engine

import (
	"context"
	"time"

	"github.com/moby/moby/client"

	"github.com/mesh-control/mesh/reconcile/host/internal/timing"
)

// ExitBefore returns when a container last exited before the given time. It returns the zero time if it did not,
// or if the engine no longer knows: Docker retains only its last 256 events, and Podman can be set to retain none.
func (e *Engine) ExitBefore(ctx context.Context, id string, before time.Time) time.Time {
	ctx, cancel := context.WithTimeout(ctx, timing.Default.EventHistory)
	defer cancel()
	// Docker sends all past events before it ends the stream. Podman stops reading its event log as soon as until has
	// passed, so it gets the whole timeout. The event of the exit at before normally ends the search much sooner.
	until := time.Now()
	if e.IsPodman(ctx) {
		until, _ = ctx.Deadline()
	}
	stream := e.cli.Events(ctx, client.EventsListOptions{
		Filters: make(client.Filters).Add("type", "container").Add("container", id).Add("event", "die", "died"), // Podman uses "died"
		Since:   "1", Until: until.UTC().Format(time.RFC3339Nano),
	})
	var last time.Time
	for {
		select {
		case event := <-stream.Messages:
			at := time.Unix(0, event.TimeNano)
			if !at.Before(before) {
				return last
			}
			last = at
		case <-stream.Err: //nolint:errcheck // the end of the events or a failure; either way, last is all that is known
			return last
		}
	}
}

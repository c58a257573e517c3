package engine

import (
	"context"
	"time"

	"github.com/moby/moby/client"
)

// ExitBefore returns when a container last exited before the given time. It returns the zero time if it did not,
// or if the engine no longer knows: Docker retains only its last 256 events, and Podman can be set to retain none.
func (e *Engine) ExitBefore(ctx context.Context, id string, before time.Time) time.Time {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	stream := e.cli.Events(ctx, client.EventsListOptions{
		Filters: make(client.Filters).Add("type", "container").Add("container", id).Add("event", "die", "died"), // Podman uses "died"
		// Podman stops reading its event log as soon as Until has passed, so that must be in the future.
		Since: "1", Until: time.Now().Add(time.Second).UTC().Format(time.RFC3339Nano),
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

package events

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// Long-poll timing and page size for reading events from the outbox table.
const (
	maxWait      = 10 * time.Second
	pollInterval = 500 * time.Millisecond
	pageSize     = 500
)

// listEvents returns the events after the request's cursor. If there are none yet, it waits up to in.Wait
// seconds for an event.
func listEvents(ctx context.Context, c *extension.MethodContext, in api.EventListIn) (api.EventListOut, error) {
	out := api.EventListOut{Events: []api.Event{}}
	limit := in.Limit
	if limit <= 0 {
		limit = 100
	}
	limit = min(limit, pageSize)
	cursor, err := resolveStartCursor(ctx, c.Context, in, limit)
	if err != nil {
		return out, err
	}
	ctx, cancel := c.Linger(ctx, min(time.Duration(in.Wait)*time.Second, maxWait))
	defer cancel()
	for {
		entries, err := readOutboxPage(context.WithoutCancel(ctx), c.Context, cursor)
		if err != nil {
			return out, err
		}
		for _, entry := range entries {
			if cursor = entry.Cursor; matchesEventType(in.Types, entry.Type) {
				out.Events = append(out.Events, toAPIEvent(entry))
			}
			if len(out.Events) == limit {
				break
			}
		}
		out.Cursor = fmt.Sprintf("%d-%d", cursor.Xid, cursor.ID)
		switch {
		case len(out.Events) > 0 || ctx.Err() != nil:
			return out, nil
		case len(entries) == pageSize:
			continue // no event on this page matched the filter, and more pages may follow
		}
		select {
		case <-ctx.Done():
			return out, nil
		case <-time.After(pollInterval):
		}
	}
}

func readOutboxPage(ctx context.Context, c *extension.Context, after extension.Cursor) (entries []extension.Entry, err error) {
	err = c.Transact(ctx, func(tx pgx.Tx) error {
		entries, err = extension.ReadOutbox(ctx, tx, after, pageSize)
		return err
	})
	return entries, err
}

// resolveStartCursor returns the position from which to list events. If the request has no cursor, the
// position is just before the last maxEvents matching events.
func resolveStartCursor(ctx context.Context, c *extension.Context, in api.EventListIn, maxEvents int) (extension.Cursor, error) {
	var cursor extension.Cursor
	if in.Cursor != "" {
		if _, err := fmt.Sscanf(in.Cursor, "%d-%d", &cursor.Xid, &cursor.ID); err != nil {
			return cursor, &api.Error{Code: api.CodeInvalidInput, Message: fmt.Sprintf("invalid cursor %q: use one from a previous response", in.Cursor)}
		}
		return cursor, c.Transact(ctx, func(tx pgx.Tx) error {
			tail, err := extension.OutboxTail(ctx, tx)
			if err == nil && cursor.Xid > tail.Xid {
				err = &api.Error{Code: api.CodeInvalidInput, Message: "a restore from backup invalidated this cursor", Remedy: "retry without a cursor"}
			}
			return err
		})
	}
	err := c.Transact(ctx, func(tx pgx.Tx) (err error) {
		cursor, err = extension.OutboxBefore(ctx, tx, maxEvents, func(e extension.Entry) bool { return matchesEventType(in.Types, e.Type) })
		return err
	})
	return cursor, err
}

// matchesEventType reports whether any pattern matches the event type. An empty list matches all types.
func matchesEventType(patterns []string, event string) bool {
	return len(patterns) == 0 || slices.ContainsFunc(patterns, func(pattern string) bool {
		prefix, wildcard := strings.CutSuffix(pattern, "*")
		return pattern == event || wildcard && strings.HasPrefix(event, prefix)
	})
}

func toAPIEvent(e extension.Entry) api.Event {
	return api.Event{ID: fmt.Sprintf("evt_%d", e.ID), Type: e.Type, At: e.At.UTC(), Tenant: e.Tenant, Subject: e.Subject, Data: e.Data}
}

package events

import (
	"cmp"
	"context"
	"errors"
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
	defaultLimit = 100
)

// listEvents returns the events after the request's cursor, or else the newest ones before its other bound. If there
// are none yet, it waits up to in.Wait seconds for an event.
func listEvents(ctx context.Context, c *extension.MethodContext, in api.EventListIn) (api.EventListOut, error) {
	out := api.EventListOut{Events: []api.Event{}}
	query := newEventQuery(in, c.Scope)
	tail, err := readTail(ctx, c.Context)
	if err != nil {
		return out, err
	}
	position, err := parseCursor(cmp.Or(in.Cursor, in.Before, formatCursor(tail)), tail)
	if err != nil {
		return out, err
	}
	if in.Cursor == "" {
		entries, more, err := query.readBefore(ctx, c.Store, position, tail)
		if err != nil {
			return api.EventListOut{}, err
		}
		if more {
			out.Older = formatCursor(entries[0].Cursor)
		}
		if len(entries) > 0 || in.Before != "" {
			out.Events, out.Cursor = toAPIEvents(entries), formatCursor(position)
			return out, nil
		}
	}
	waiting, cancel := c.Linger(ctx, min(time.Duration(in.Wait)*time.Second, maxWait))
	defer cancel()
	for {
		var entries []extension.Entry
		if entries, position, err = query.readAfter(ctx, c.Store, position, tail); err != nil {
			return out, err
		}
		if out.Events, out.Cursor = toAPIEvents(entries), formatCursor(position); len(entries) > 0 {
			return out, nil
		}
		select {
		case <-waiting.Done():
			return out, nil
		case <-time.After(pollInterval):
		}
		if tail, err = readTail(context.WithoutCancel(ctx), c.Context); err != nil {
			return out, err
		}
	}
}

func validateEventList(in api.EventListIn) error {
	switch {
	case in.Cursor != "" && in.Before != "":
		return errors.New(`"cursor" and "before" page in opposite directions: set only one`)
	case in.Subject != "" && in.Module != "":
		return errors.New(`"module" selects the subject module/NAME: set only one of "module" and "subject"`)
	}
	return nil
}

func readTail(ctx context.Context, c *extension.Context) (tail extension.Cursor, err error) {
	err = c.Transact(ctx, func(tx pgx.Tx) error {
		tail, err = extension.OutboxTail(ctx, tx)
		return err
	})
	return tail, err
}

func formatCursor(cursor extension.Cursor) string { return fmt.Sprintf("%d-%d", cursor.Xid, cursor.ID) }

func parseCursor(text string, tail extension.Cursor) (cursor extension.Cursor, err error) {
	if _, err := fmt.Sscanf(text, "%d-%d", &cursor.Xid, &cursor.ID); err != nil {
		return cursor, &api.Error{Code: api.CodeInvalidInput, Message: fmt.Sprintf("invalid cursor %q: use one from a previous response", text)}
	}
	if cursor.Xid > tail.Xid {
		return cursor, &api.Error{Code: api.CodeInvalidInput, Message: "a restore from backup invalidated this cursor", Remedy: "retry without a cursor"}
	}
	return cursor, nil
}

// eventQuery selects a page of events. Like [extension.ReadOutbox], it reads only up to the outbox's tail.
type eventQuery struct {
	types    []string // patterns; empty matches all
	subjects []string // nil matches all
	limit    int
	// hideCauses clears the message of release events, which may quote the error of a module outside the caller's scope.
	hideCauses bool
}

func newEventQuery(in api.EventListIn, scope extension.Scope) eventQuery {
	query := eventQuery{types: in.Types, subjects: scope.Names(), limit: min(cmp.Or(max(in.Limit, 0), defaultLimit), pageSize), hideCauses: scope.Limited}
	if in.Module != "" {
		in.Subject = "module/" + in.Module
	}
	if kind, id, _ := strings.Cut(in.Subject, "/"); in.Subject != "" {
		query.subjects = []string{}
		if scope.Covers(kind, id) {
			query.subjects = []string{in.Subject}
		}
	}
	return query
}

// readBefore returns the last events before a position, oldest first, and whether there are older ones.
func (q eventQuery) readBefore(ctx context.Context, db extension.Queryer, position, tail extension.Cursor) ([]extension.Entry, bool, error) {
	entries, err := q.read(ctx, db, `(xid, id) < ($1::xid8, $2) ORDER BY xid DESC, id DESC`, position, tail, q.limit+1)
	if err != nil {
		return nil, false, err
	}
	page := entries[:min(len(entries), q.limit)]
	slices.Reverse(page)
	return page, len(entries) > q.limit, nil
}

// readAfter returns the first events after a position, and the position from which to continue.
func (q eventQuery) readAfter(ctx context.Context, db extension.Queryer, position, tail extension.Cursor) ([]extension.Entry, extension.Cursor, error) {
	entries, err := q.read(context.WithoutCancel(ctx), db, `(xid, id) > ($1::xid8, $2) ORDER BY xid, id`, position, tail, q.limit)
	if err != nil {
		return nil, extension.Cursor{}, err
	}
	switch {
	case len(entries) > 0:
		position = entries[len(entries)-1].Cursor
	case position.Xid < tail.Xid && (len(q.types) > 0 || q.subjects != nil): // skip the events that did not match
		position = tail
	}
	return entries, position, nil
}

func (q eventQuery) read(ctx context.Context, db extension.Queryer, bound string, position, tail extension.Cursor, limit int) ([]extension.Entry, error) {
	rows, err := db.Query(ctx, `
SELECT xid, id, type, tenant, subject, CASE WHEN $7 AND starts_with(type, 'release.') THEN data || '{"message": ""}' ELSE data END, at
FROM mesh.outbox
WHERE xid < $3::xid8 AND ($4::text[] IS NULL OR subject = ANY($4)) AND (coalesce(cardinality($5::text[]), 0) = 0 OR EXISTS (
    SELECT FROM unnest($5) pattern WHERE pattern = type OR right(pattern, 1) = '*' AND starts_with(type, left(pattern, -1))))
  AND `+bound+` LIMIT $6`, position.Xid, position.ID, tail.Xid, q.subjects, q.types, limit, q.hideCauses)
	if err != nil {
		return nil, fmt.Errorf("list events: %w", err)
	}
	return pgx.CollectRows(rows, func(row pgx.CollectableRow) (e extension.Entry, err error) {
		err = row.Scan(&e.Xid, &e.ID, &e.Type, &e.Tenant, &e.Subject, &e.Data, &e.At)
		return e, err
	})
}

func toAPIEvents(entries []extension.Entry) []api.Event {
	events := make([]api.Event, len(entries))
	for i, entry := range entries {
		events[i] = toAPIEvent(entry)
	}
	return events
}

func toAPIEvent(e extension.Entry) api.Event {
	return api.Event{ID: fmt.Sprintf("evt_%d", e.ID), Type: e.Type, At: e.At.UTC(), Tenant: e.Tenant, Subject: e.Subject, Data: e.Data}
}

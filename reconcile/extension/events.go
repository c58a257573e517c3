package extension

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/internal/work"
)

// maxEventSize limits an event's data, in bytes, because readers load hundreds of events at a time.
const maxEventSize = 64 << 10

// outbox implements [Events] by inserting each event into the mesh.outbox table.
type outbox struct{}

func (outbox) Publish(ctx context.Context, tx pgx.Tx, events ...Event) error {
	for _, e := range events {
		data, err := encodeJSON(e.Data)
		if err != nil {
			return fmt.Errorf("publish event %s: %w", e.Type, err)
		}
		if len(data) > maxEventSize {
			return fmt.Errorf("publish event %s: event data is %d bytes, limit is %d", e.Type, len(data), maxEventSize)
		}
		err = work.QueueExec(ctx, tx, "publish "+e.Type,
			`INSERT INTO mesh.outbox (type, tenant, subject, data) VALUES ($1, $2, $3, $4)`, e.Type, e.Tenant, e.Subject.String(), data)
		if err != nil {
			return err
		}
	}
	return nil
}

// Cursor is a position in the event log (the outbox table) or in the audit log. The zero value is the start
// of the log.
type Cursor struct {
	Xid uint64
	ID  int64
}

// Entry is an event as read from the outbox.
type Entry struct {
	Cursor
	Type    string
	Tenant  string
	Subject string
	Data    json.RawMessage
	At      time.Time
}

// ReadOutbox returns up to limit events after the cursor, in order.
//
// A transaction that is still open may commit events later, and the cursor must not move past them. So
// ReadOutbox returns only events from transactions older than the oldest open one. A long transaction in any
// database on the server therefore delays readers, but no event is lost.
func ReadOutbox(ctx context.Context, tx pgx.Tx, after Cursor, limit int) ([]Entry, error) {
	return queryOutbox(ctx, tx, `
WHERE (xid, id) > ($1::xid8, $2) AND xid < pg_snapshot_xmin(pg_current_snapshot()) ORDER BY xid, id LIMIT $3`, after.Xid, after.ID, limit)
}

func queryOutbox(ctx context.Context, tx pgx.Tx, where string, args ...any) ([]Entry, error) {
	rows, err := tx.Query(ctx, `SELECT xid, id, type, tenant, subject, data, at FROM mesh.outbox `+where, args...)
	if err != nil {
		return nil, fmt.Errorf("read events from the outbox table: %w", err)
	}
	found, err := pgx.CollectRows(rows, func(row pgx.CollectableRow) (e Entry, err error) {
		err = row.Scan(&e.Xid, &e.ID, &e.Type, &e.Tenant, &e.Subject, &e.Data, &e.At)
		return e, err
	})
	if err != nil {
		return nil, fmt.Errorf("read events from the outbox table: %w", err)
	}
	return found, nil
}

// OutboxTail returns a cursor at the current end of the event outbox. Reading from that cursor returns only
// events that become readable later.
func OutboxTail(ctx context.Context, tx pgx.Tx) (Cursor, error) {
	var c Cursor
	err := tx.QueryRow(ctx, `SELECT pg_snapshot_xmin(pg_current_snapshot())`).Scan(&c.Xid)
	if err != nil {
		return Cursor{}, fmt.Errorf("find the current end of the event log: %w", err)
	}
	return c, nil
}

// LoadCursor returns how far a consumer has read the outbox or audit log. It returns the zero Cursor for a
// new consumer.
func LoadCursor(ctx context.Context, tx pgx.Tx, consumer string) (Cursor, error) {
	var c Cursor
	err := tx.QueryRow(ctx, `SELECT xid, id FROM mesh.cursors WHERE consumer = $1`, consumer).Scan(&c.Xid, &c.ID)
	if err != nil && !errors.Is(err, pgx.ErrNoRows) {
		return Cursor{}, fmt.Errorf("load the event log cursor of consumer %s: %w", consumer, err)
	}
	return c, nil
}

// SaveCursor records how far a consumer has read the event log or audit log. Call it in the same transaction
// that stores the results of processing those entries.
func SaveCursor(ctx context.Context, tx pgx.Tx, consumer string, c Cursor) error {
	return store.Exec(ctx, tx, "save the event or audit log read position of consumer "+consumer, `
INSERT INTO mesh.cursors (consumer, xid, id) VALUES ($1, $2::xid8, $3)
ON CONFLICT (consumer) DO UPDATE SET xid = EXCLUDED.xid, id = EXCLUDED.id, moved = mesh.mesh_now()`, consumer, c.Xid, c.ID)
}

package extension

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
)

// drainOutbox reads all events after the cursor, in pages of two. It polls until it has at least minCount
// events, because an open transaction in another test's database can hide new events for a while.
func drainOutbox(t *testing.T, pool *store.Pool, after Cursor, minCount int) (subjects string, cursor Cursor) {
	t.Helper()
	var all []string
	deadline := time.Now().Add(time.Minute)
	for {
		var entries []Entry
		err := pool.Tx(t.Context(), func(tx pgx.Tx) (err error) {
			entries, err = ReadOutbox(t.Context(), tx, after, 2)
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
		for _, e := range entries {
			all = append(all, strings.TrimPrefix(e.Subject, "t/"))
			after = e.Cursor
		}
		if len(entries) == 0 && (len(all) >= minCount || time.Now().After(deadline)) {
			return strings.Join(all, " "), after
		}
		if len(entries) == 0 {
			time.Sleep(10 * time.Millisecond)
		}
	}
}

func publishEvents(t *testing.T, tx pgx.Tx, subjects ...string) {
	t.Helper()
	for _, subject := range subjects {
		if err := (outbox{}).Publish(t.Context(), tx, Event{Type: "t", Subject: Resource{"t", subject}, Data: map[string]int{"n": 1}}); err != nil {
			t.Error(err)
		}
	}
}

// A slow transaction stays open while a later one publishes events and commits. The event reader must not
// return the later events yet. Doing so would move its cursor past the slow transaction's events, which would
// then never be read.
func TestOutboxReturnsExactlyTheCommittedEvents(t *testing.T) {
	t.Parallel()
	_, pool := startHost(t)
	slow, err := pool.Begin(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer slow.Rollback(t.Context())
	publishEvents(t, slow, "slow-1")
	err = pool.Tx(t.Context(), func(tx pgx.Tx) error { publishEvents(t, tx, "quick-1", "quick-2", "quick-3"); return nil })
	if err != nil {
		t.Fatal(err)
	}
	failure := errors.New("rolled back")
	err = pool.Tx(t.Context(), func(tx pgx.Tx) error { publishEvents(t, tx, "never"); return failure })
	if !errors.Is(err, failure) {
		t.Fatal(err)
	}
	early, cursor := drainOutbox(t, pool, Cursor{}, 0)
	if early != "" {
		t.Errorf("read %q past a transaction still running", early)
	}
	publishEvents(t, slow, "slow-2")
	if err := slow.Commit(t.Context()); err != nil {
		t.Fatal(err)
	}
	if all, _ := drainOutbox(t, pool, cursor, 5); all != "slow-1 slow-2 quick-1 quick-2 quick-3" {
		t.Errorf("events = %q, want both slow events and then the three quick ones", all)
	}
}

// The test inserts two events and commits them in reverse order. Both must be read; a cursor based on row IDs
// would skip the one committed last.
func TestOutboxOrdersByTransaction(t *testing.T) {
	t.Parallel()
	_, pool := startHost(t)
	first, err := pool.Begin(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer first.Rollback(t.Context())
	second, err := pool.Begin(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer second.Rollback(t.Context())
	if _, err := first.Exec(t.Context(), `SELECT pg_current_xact_id()`); err != nil {
		t.Fatal(err)
	}
	publishEvents(t, second, "second") // this event has the lower row ID of the two, but the higher transaction ID
	publishEvents(t, first, "first")
	if err := first.Commit(t.Context()); err != nil {
		t.Fatal(err)
	}
	seen, cursor := drainOutbox(t, pool, Cursor{}, 1)
	if err := second.Commit(t.Context()); err != nil {
		t.Fatal(err)
	}
	rest, _ := drainOutbox(t, pool, cursor, 1)
	if seen != "first" || rest != "second" {
		t.Errorf("read %q and then %q, want first and then second", seen, rest)
	}
}

func TestOutboxTailCursorSeesOnlyNewEvents(t *testing.T) {
	t.Parallel()
	_, pool := startHost(t)
	tx := func(fn func(tx pgx.Tx) error) {
		t.Helper()
		if err := pool.Tx(t.Context(), fn); err != nil {
			t.Fatal(err)
		}
	}
	tx(func(tx pgx.Tx) error { publishEvents(t, tx, "old"); return nil })
	// Wait until the "old" event is readable, so that OutboxTail returns a position after it.
	if got, _ := drainOutbox(t, pool, Cursor{}, 1); got != "old" {
		t.Fatalf("events = %q, want old", got)
	}
	tx(func(tx pgx.Tx) error {
		tail, err := OutboxTail(t.Context(), tx)
		if err != nil {
			return err
		}
		return SaveCursor(t.Context(), tx, "fan-out", tail)
	})
	tx(func(tx pgx.Tx) error { publishEvents(t, tx, "new"); return nil })
	var cursor Cursor
	tx(func(tx pgx.Tx) (err error) { cursor, err = LoadCursor(t.Context(), tx, "fan-out"); return err })
	if got, _ := drainOutbox(t, pool, cursor, 1); got != "new" {
		t.Errorf("events = %q, want new", got)
	}
}

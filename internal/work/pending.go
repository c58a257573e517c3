package work

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
)

// Queryer is a connection pool or a transaction.
type Queryer interface {
	Query(ctx context.Context, sql string, args ...any) (pgx.Rows, error)
}

// Filter selects work for [Pending].
type Filter struct {
	Kinds map[string][]string // queue keys to select, by reconciler name; a nil slice selects all of that reconciler's keys
	Ready bool                // skip work that is not due yet or whose last run failed
	// Retries makes Ready also select work that awaits a retry, if it has failed at most this many times.
	Retries int
	Limit   int // maximum number of keys; 0 for no limit
}

// Pending returns the work queue keys that are queued or running, in no particular order.
//
// It reads both from one database snapshot. With separate reads, it could miss both a finishing item and the
// follow-up work that the item enqueues.
func Pending(ctx context.Context, q Queryer, filter Filter) ([]string, error) {
	var wholeKinds, keyKinds, keys []string
	for kind, selected := range filter.Kinds {
		if selected == nil {
			wholeKinds = append(wholeKinds, kind)
		}
		for _, key := range selected {
			keyKinds, keys = append(keyKinds, kind), append(keys, key)
		}
	}
	return store.Rows(ctx, q, pgx.RowTo[string], "list pending work", `
SELECT key FROM (
  SELECT key, attempts, due FROM mesh.work WHERE kind = ANY($1)
  UNION ALL SELECT key, attempts, due FROM mesh.work WHERE (kind, key) IN (SELECT * FROM unnest($2::text[], $3::text[]))
) AS selected WHERE NOT $4 OR attempts = 0 AND due <= mesh.mesh_now() OR attempts BETWEEN 1 AND $6 LIMIT nullif($5::int, 0)`,
		wholeKinds, keyKinds, keys, filter.Ready, filter.Limit, filter.Retries)
}

// LastErrors returns those of a reconciler's keys that are due or await a retry, each with its last error, which may be empty.
func LastErrors(ctx context.Context, q Queryer, kind string, keys []string) (map[string]string, error) {
	rows, err := q.Query(ctx, `
SELECT key, CASE WHEN attempts > 0 THEN coalesce(last_error, '') ELSE '' END FROM mesh.work
WHERE kind = $1 AND key = ANY($2) AND (attempts > 0 OR due <= mesh.mesh_now())`, kind, keys)
	if err != nil {
		return nil, fmt.Errorf("list the unfinished work of kind %s: %w", kind, err)
	}
	causes := map[string]string{}
	var key, cause string
	_, err = pgx.ForEachRow(rows, []any{&key, &cause}, func() error {
		causes[key] = cause
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("list the unfinished work of kind %s: %w", kind, err)
	}
	return causes, nil
}

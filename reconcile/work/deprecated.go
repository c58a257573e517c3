package work

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/store"
)

// Owe calls [QueueExec].
//
// Deprecated: use QueueExec.
func Owe(ctx context.Context, tx pgx.Tx, operation, sql string, args ...any) error {
	return QueueExec(ctx, tx, operation, sql, args...)
}

// Ahead calls [QueueQueryRow].
//
// Deprecated: use QueueQueryRow.
func Ahead(ctx context.Context, tx pgx.Tx, operation, sql string, into ...any) (wait func() error) {
	return QueueQueryRow(ctx, tx, operation, sql, into...)
}

// SetBack calls [RewindDueTimes].
//
// Deprecated: use RewindDueTimes.
func SetBack(ctx context.Context, pool *store.Pool, by time.Duration) error {
	return RewindDueTimes(ctx, pool, by)
}

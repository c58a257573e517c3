package store

import (
	"context"
	"sync/atomic"

	"github.com/jackc/pgx/v5"
)

type queryCountKey struct{}

// CountQueries returns a context that counts the statements sent with it, or with one derived from it, through
// any [Pool]. Each statement of a batch counts, and so do BEGIN and COMMIT.
func CountQueries(ctx context.Context) (context.Context, *atomic.Int64) {
	count := &atomic.Int64{}
	return context.WithValue(ctx, queryCountKey{}, count), count
}

// queryCounter is the pgx tracer behind [CountQueries].
type queryCounter struct{}

func countQueries(ctx context.Context, n int) context.Context {
	if count, ok := ctx.Value(queryCountKey{}).(*atomic.Int64); ok {
		count.Add(int64(n))
	}
	return ctx
}

func (queryCounter) TraceQueryStart(ctx context.Context, _ *pgx.Conn, _ pgx.TraceQueryStartData) context.Context {
	return countQueries(ctx, 1)
}

func (queryCounter) TraceBatchStart(ctx context.Context, _ *pgx.Conn, data pgx.TraceBatchStartData) context.Context {
	return countQueries(ctx, data.Batch.Len())
}

func (queryCounter) TraceQueryEnd(context.Context, *pgx.Conn, pgx.TraceQueryEndData)     {}
func (queryCounter) TraceBatchQuery(context.Context, *pgx.Conn, pgx.TraceBatchQueryData) {}
func (queryCounter) TraceBatchEnd(context.Context, *pgx.Conn, pgx.TraceBatchEndData)     {}

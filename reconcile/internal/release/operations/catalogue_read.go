package operations

import (
	"context"
	"fmt"
	"time"

	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// readResult returns nil until the catalogue has answered.
func readResult(ctx context.Context, q extension.Queryer, id string) (body []byte, err error) {
	if err := q.QueryRow(ctx, `SELECT (SELECT result FROM catalogue.ref_reads WHERE id = $1)`, id).Scan(&body); err != nil {
		return nil, fmt.Errorf("wait for the catalogue to read the commit: %w", err)
	}
	return body, nil
}

// wakeWhenRead continues an operation once the catalogue has answered the request with that ID.
func wakeWhenRead(ctx context.Context, r *runner, id string) {
	pool := r.Store
	r.wakeAfter(ctx, "read", func(ctx context.Context, _ api.Caller) error {
		for started := time.Now(); backoff.Sleep(ctx, max(5*time.Millisecond, time.Since(started)/5)); {
			body, err := readResult(ctx, pool, id)
			if err != nil {
				return err
			}
			if body != nil {
				return nil
			}
		}
		return ctx.Err()
	})
}

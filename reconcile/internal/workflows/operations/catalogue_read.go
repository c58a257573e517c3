package operations

import (
	"context"
	"time"

	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/workflows/refplan"
)

// wakeWhenRead continues an operation once the catalogue has answered the request with that ID.
func wakeWhenRead(ctx context.Context, r *runner, id string) {
	pool := r.Store
	r.wakeAfter(ctx, "read", func(ctx context.Context, _ api.Caller) error {
		for started := time.Now(); backoff.Sleep(ctx, max(5*time.Millisecond, time.Since(started)/5)); {
			result, err := refplan.ReadResult(ctx, pool, id)
			if err != nil {
				return err
			}
			if result != nil {
				return nil
			}
		}
		return ctx.Err()
	})
}

// Package retry waits for servers that are still starting.
package retry

import (
	"context"
	"time"

	"github.com/mesh-control/mesh/internal/backoff"
)

// Do calls attempt every 200 ms until it succeeds or ctx is done, and returns the last result.
func Do[T any](ctx context.Context, attempt func() (T, error)) (T, error) {
	return backoff.RetryValue(ctx, backoff.Policy{Delay: 200 * time.Millisecond}, attempt)
}

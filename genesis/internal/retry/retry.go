// Package retry waits for servers that are still starting.
package retry

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/reconcile/api"
)

// Do calls attempt every 200 ms until it succeeds, its token is refused or ctx is done, and returns the last result.
func Do[T any](ctx context.Context, attempt func() (T, error)) (T, error) {
	result, err := backoff.RetryValue(ctx, backoff.Policy{Delay: 200 * time.Millisecond, Retryable: isRetryable}, attempt)
	if !isRetryable(err) {
		err = fmt.Errorf("%w; mesh-genesis repair writes a new one to operator.json", err)
	}
	return result, err
}

func isRetryable(err error) bool {
	refusal, refused := errors.AsType[*api.Error](err)
	return !refused || refusal.Code != api.CodeUnauthenticated
}

// Package retry waits for servers that are still starting.
package retry

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

// Do calls attempt every 200 ms until it succeeds, its token is refused or ctx is done, and returns the last result.
func Do[T any](ctx context.Context, attempt func() (T, error)) (T, error) {
	return retryIf(ctx, func(err error) bool { return !isTokenRefused(err) }, attempt)
}

// WhileUnavailable is like [Do], but repeats only a call that found the controller unreachable, starting or stopping.
func WhileUnavailable[T any](ctx context.Context, attempt func() (T, error)) (T, error) {
	return retryIf(ctx, isUnavailable, attempt)
}

func retryIf[T any](ctx context.Context, retryable func(error) bool, attempt func() (T, error)) (T, error) {
	result, err := backoff.RetryValue(ctx, backoff.Policy{Delay: 200 * time.Millisecond, Retryable: retryable}, attempt)
	if isTokenRefused(err) {
		err = fmt.Errorf("%w; mesh-genesis repair writes a new one to operator.json", err)
	}
	return result, err
}

func isTokenRefused(err error) bool {
	return api.HasCode(err, api.CodeUnauthenticated)
}

func isUnavailable(err error) bool {
	if refusal, refused := errors.AsType[*api.Error](err); refused {
		return refusal.Code == api.CodeUnavailable
	}
	return errors.Is(err, apiclient.ErrUnreachable)
}

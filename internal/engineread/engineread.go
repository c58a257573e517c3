// Package engineread lists and inspects a container engine's objects while others are being created or removed.
//
// Podman fails the whole request if another object is partly created or removed. The message varies, but the
// status is always 500, so that status is retried. Damaged storage causes it too, so the retries are limited.
package engineread

import (
	"context"
	"time"

	"github.com/containerd/errdefs"

	"github.com/mesh-control/mesh/internal/backoff"
)

const (
	listRetries    = 50
	inspectRetries = 2
	retryDelay     = 100 * time.Millisecond
)

// List calls list, a listing method of the engine's client. It retries for about five seconds.
func List[Options, Result any](ctx context.Context, list func(context.Context, Options) (Result, error), options Options) (Result, error) {
	return retry(ctx, listRetries, func() (Result, error) { return list(ctx, options) })
}

// Image calls inspect, the client's ImageInspect method, for which Podman reads the images that could be the parent.
// It retries only briefly, so that one damaged image does not use up a deadline that several lookups share.
func Image[Option, Result any](ctx context.Context, inspect func(context.Context, string, ...Option) (Result, error), reference string) (Result, error) {
	return retry(ctx, inspectRetries, func() (Result, error) { return inspect(ctx, reference) })
}

func retry[Result any](ctx context.Context, retries int, read func() (Result, error)) (Result, error) {
	return backoff.RetryValue(ctx, backoff.Policy{Delay: retryDelay, Attempts: 1 + retries, Retryable: errdefs.IsInternal}, read)
}

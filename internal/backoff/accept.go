package backoff

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"time"
)

// Accept calls accept, which waits for a connection or a datagram, until it succeeds or its socket is closed. Every other
// error is retried, because a shortage of descriptors or memory must not stop a server permanently. log may be nil.
func Accept[T any](log *slog.Logger, accept func() (T, error)) (T, error) {
	return RetryValue(context.Background(), Policy{
		Delay: 5 * time.Millisecond, MaxDelay: time.Second,
		Retryable: func(err error) bool { return !errors.Is(err, net.ErrClosed) },
		OnRetry: func(err error, delay time.Duration) {
			if log != nil {
				log.Warn("failed to accept on a socket", "error", err, "retry", delay)
			}
		},
	}, accept)
}

// Package grace delays the cancellation of a request that creates something, because only its response says what to clean up.
package grace

import (
	"context"
	"time"
)

// After returns a context that is cancelled a delay after ctx is done, or at once by the returned function.
func After(ctx context.Context, delay time.Duration) (context.Context, context.CancelFunc) {
	delayed, cancel := context.WithCancel(context.WithoutCancel(ctx))
	stop := context.AfterFunc(ctx, func() { time.AfterFunc(delay, cancel) })
	return delayed, func() {
		stop()
		cancel()
	}
}

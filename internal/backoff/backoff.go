// Package backoff retries failed calls, and computes and waits for the delays between attempts.
package backoff

import (
	"context"
	"math/rand/v2"
	"time"
)

// Sleep waits for d. It returns false if ctx is done first.
func Sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(d):
		return true
	}
}

// SleepWhile waits for at most limit, and polls pending at each interval to end early.
func SleepWhile(ctx context.Context, limit, interval time.Duration, pending func() bool) {
	end := time.Now().Add(limit)
	for Sleep(ctx, min(time.Until(end), interval)) && time.Now().Before(end) {
		if !pending() {
			return
		}
	}
}

// Exponential returns initialDelay * 2^n, capped at limit. A negative n counts as 0.
func Exponential(initialDelay, limit time.Duration, n int) time.Duration {
	n = max(n, 0)
	if initialDelay > limit>>n {
		return limit
	}
	return initialDelay << n
}

// Jitter returns d multiplied by a random factor between low and high, so that callers do not all retry at
// the same moment.
func Jitter(d time.Duration, low, high float64) time.Duration {
	return time.Duration(float64(d) * (low + (high-low)*rand.Float64()))
}

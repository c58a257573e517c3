package backoff

import (
	"context"
	"time"
)

// Policy specifies which errors [Retry] retries, how often and after what delay.
type Policy struct {
	Delay    time.Duration // before the first retry
	MaxDelay time.Duration // the delay doubles up to this limit; zero keeps it constant
	Attempts int           // limits the calls, including the first; zero means no limit
	Timeout  time.Duration // a call that fails later than this is not retried; zero means no limit

	// Retryable reports whether another call may succeed after err, which is not nil. The default accepts every error.
	Retryable func(err error) bool
	// AdjustDelay, if set, replaces one delay, for example to add jitter. It does not affect later delays.
	AdjustDelay func(err error, delay time.Duration) time.Duration
	// OnRetry, if set, is called before each delay.
	OnRetry func(err error, delay time.Duration)
}

// Retry calls call until it succeeds, the policy allows no further attempt or ctx is done. It always makes the first
// call. It returns the last call's error, which explains a failure better than ctx's does.
func Retry(ctx context.Context, p Policy, call func() error) error {
	start := time.Now()
	for attempt := 1; ; attempt++ {
		err := call()
		if err == nil || ctx.Err() != nil || !p.allowsRetry(err, attempt, time.Since(start)) {
			return err
		}
		delay := Exponential(p.Delay, max(p.Delay, p.MaxDelay), attempt-1)
		if p.AdjustDelay != nil {
			delay = p.AdjustDelay(err, delay)
		}
		if p.OnRetry != nil {
			p.OnRetry(err, delay)
		}
		if !Sleep(ctx, delay) {
			return err
		}
	}
}

// RetryValue is like [Retry], and also returns the last call's result.
func RetryValue[T any](ctx context.Context, p Policy, call func() (T, error)) (result T, err error) {
	err = Retry(ctx, p, func() (err error) {
		result, err = call()
		return err
	})
	return result, err
}

func (p Policy) allowsRetry(err error, attempts int, elapsed time.Duration) bool {
	switch {
	case p.Attempts > 0 && attempts >= p.Attempts:
		return false
	case p.Timeout > 0 && elapsed > p.Timeout:
		return false
	}
	return p.Retryable == nil || p.Retryable(err)
}

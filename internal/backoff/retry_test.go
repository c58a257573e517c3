package backoff

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"
)

func TestRetryFollowsItsPolicy(t *testing.T) {
	const succeedsAt = 5
	errFailed := errors.New("failed")
	for name, c := range map[string]struct {
		policy   Policy
		deadline time.Duration
		want     string // the simulated time of each call
	}{
		"constant delay":  {Policy{Delay: time.Second}, time.Hour, "[0s 1s 2s 3s 4s]"},
		"doubling delay":  {Policy{Delay: time.Second, MaxDelay: 3 * time.Second}, time.Hour, "[0s 1s 3s 6s 9s]"},
		"attempt limit":   {Policy{Delay: time.Second, Attempts: 2}, time.Hour, "[0s 1s]"},
		"timeout":         {Policy{Delay: 2 * time.Second, Timeout: 3 * time.Second}, time.Hour, "[0s 2s 4s]"},
		"permanent error": {Policy{Retryable: func(err error) bool { return !errors.Is(err, errFailed) }}, time.Hour, "[0s]"},
		"context ends":    {Policy{Delay: 2 * time.Second}, 3 * time.Second, "[0s 2s]"},
		"context is done": {Policy{}, 0, "[0s]"},
		"adjusted delay": {Policy{
			Delay: time.Second, MaxDelay: time.Hour, AdjustDelay: func(_ error, d time.Duration) time.Duration { return d + time.Second },
		}, time.Hour, "[0s 2s 5s 10s 19s]"},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), c.deadline)
			defer cancel()
			start := time.Now()
			var calls []time.Duration
			last, err := RetryValue(ctx, c.policy, func() (int, error) {
				if calls = append(calls, time.Since(start)); len(calls) == succeedsAt {
					return len(calls), nil
				}
				return len(calls), errFailed
			})
			if got := fmt.Sprint(calls); got != c.want {
				t.Errorf("%s: calls at %s, want %s", name, got, c.want)
			}
			wantErr := errFailed
			if len(calls) == succeedsAt {
				wantErr = nil
			}
			if last != len(calls) || !errors.Is(err, wantErr) {
				t.Errorf("%s: RetryValue = %d, %v; want %d, %v", name, last, err, len(calls), wantErr)
			}
		})
	}
}

func TestOnRetryIsNotCalledAfterTheLastAttempt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var reported []string
		calls := 0
		err := Retry(t.Context(), Policy{
			Delay: time.Second, MaxDelay: time.Minute, Attempts: 3,
			OnRetry: func(err error, delay time.Duration) { reported = append(reported, fmt.Sprint(err, " ", delay)) },
		}, func() error {
			calls++
			return fmt.Errorf("call %d", calls)
		})
		if got, want := fmt.Sprint(reported, err), "[call 1 1s call 2 2s] call 3"; got != want {
			t.Errorf("reported retries and result = %s, want %s", got, want)
		}
	})
}

package backoff

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

func TestExponentialDoublesUpToTheLimit(t *testing.T) {
	for n, want := range map[int]time.Duration{-1: time.Second, 0: time.Second, 5: 32 * time.Second, 6: time.Minute, 1000: time.Minute} {
		if got := Exponential(time.Second, time.Minute, n); got != want {
			t.Errorf("Exponential(1s, 1m, %d) = %s, want %s", n, got, want)
		}
	}
}

func TestJitterStaysInRange(t *testing.T) {
	for range 1000 {
		if got := Jitter(time.Minute, 0.5, 2); got < 30*time.Second || got > 2*time.Minute {
			t.Fatalf("Jitter(1m, 0.5, 2) = %s, want 30s to 2m", got)
		}
	}
}

func TestSleepEndsWithTheContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if short, long := Sleep(ctx, time.Second), Sleep(ctx, time.Hour); !short || long {
			t.Errorf("Sleep = %t before the deadline and %t across it, want true and false", short, long)
		}
	})
}

func TestSleepWhileEndsEarlyOrAtTheLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for pendingFor, want := range map[time.Duration]time.Duration{0: time.Second, 3 * time.Second: 3 * time.Second, time.Hour: time.Minute} {
			start := time.Now()
			SleepWhile(t.Context(), time.Minute, time.Second, func() bool { return time.Since(start) < pendingFor })
			if got := time.Since(start); got != want {
				t.Errorf("pending for %s: slept %s, want %s", pendingFor, got, want)
			}
		}
	})
}

package host

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

func TestCheckCommandOutlivesItsCallerButNotItsTimeoutOrTheHost(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var commands checkCommands
		var starts int
		var ended error
		unhealthy := errors.New("unhealthy")
		run := func(wait, timeout time.Duration) error {
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			defer time.AfterFunc(wait, cancel).Stop()
			return commands.run(ctx, "key", timeout, func(ctx context.Context) error {
				starts++
				select {
				case <-time.After(time.Minute):
					ended = unhealthy
				case <-ctx.Done():
					ended = ctx.Err()
				}
				return ended
			})
		}
		if err := run(time.Second, time.Hour); !errors.Is(err, context.Canceled) {
			t.Errorf("interrupted caller: error = %v, want %v", err, context.Canceled)
		}
		if err := run(time.Hour, time.Hour); !errors.Is(err, unhealthy) || starts != 1 {
			t.Errorf("next caller: error = %v after %d starts, want the result of the first command", err, starts)
		}
		if err := run(time.Hour, time.Second); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("slow command: error = %v, want %v", err, context.DeadlineExceeded)
		}
		_ = run(time.Second, time.Hour)
		if commands.stop(); !errors.Is(ended, context.Canceled) {
			t.Errorf("after stop, the command ended with %v, want %v", ended, context.Canceled)
		}
	})
}

package host

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestSlowCrashesAreReportedUntilTheProcessIsStable(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		h := newHost(Config{}, Layout{State: t.TempDir()}, nil)
		v, started := runState{running: true}, time.Now()
		assertAfter := func(elapsed time.Duration, crashes int, want bool) {
			t.Helper()
			time.Sleep(elapsed) // advances the fake clock
			if v.restarts += crashes; crashes > 0 {
				started = time.Now()
			}
			if got := h.healthLog.recordRestarts("m/c", "id", v, started).unstable(v); got != want {
				t.Errorf("unstable after %d restarts and a run of %s = %t, want %t", v.restarts, time.Since(started), got, want)
			}
		}
		assertAfter(time.Second, 4, true)
		time.Sleep(time.Second) // advances the fake clock
		h.healthLog.forgetStartupCrashes("m/c")
		assertAfter(0, 0, false)

		assertAfter(35*time.Second, 1, false)
		assertAfter(35*time.Second, 1, false)
		assertAfter(35*time.Second, 1, true)
		assertAfter(4*time.Minute, 0, true)
		assertAfter(time.Minute, 0, false)
		assertAfter(time.Hour, 1, false)

		assertAfter(time.Hour, 0, false)
		v.outOfMemory = true
		assertAfter(0, 1, true)
	})
}

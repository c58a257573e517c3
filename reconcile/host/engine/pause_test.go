package engine

import (
	"net/http"
	"sync/atomic"
	"testing"
	"time"
)

func TestPauseIsRetriedWithinItsLimit(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		status              int
		limit               time.Duration
		failures, wantCalls int32
	}{
		"busy for a moment": {http.StatusInternalServerError, time.Hour, 2, 3},
		"never freezes":     {http.StatusInternalServerError, time.Hour, 100, maxPauseAttempts},
		"limit reached":     {http.StatusInternalServerError, 0, 2, 1},
		"not running":       {http.StatusConflict, time.Hour, 2, 1},
	} {
		var calls atomic.Int32
		e := mockEngine(t, func(w http.ResponseWriter, _ *http.Request) {
			if calls.Add(1) <= c.failures {
				http.Error(w, "OCI runtime pause failed: unable to freeze", c.status)
			}
		})
		err := e.pauseContainer("c", time.Now().Add(c.limit))
		if wantPaused := c.wantCalls > c.failures; (err == nil) != wantPaused || calls.Load() != c.wantCalls {
			t.Errorf("%s: got %v after %d calls, want paused = %v after %d", name, err, calls.Load(), wantPaused, c.wantCalls)
		}
	}
}

package services

import (
	"testing"
	"time"
)

func TestRestartHistoryIsBoundedAndDetectsLoops(t *testing.T) {
	var u supervisedService
	for range 100 {
		u.recordRestart(time.Now().Add(-2 * LoopWindow))
	}
	for recent := 1; recent <= LoopRestarts; recent++ {
		u.recordRestart(time.Now())
		if got, want := Looping(u.restartTimes), recent == LoopRestarts; got != want {
			t.Errorf("Looping after %d recent restarts = %t, want %t", recent, got, want)
		}
	}
	if len(u.restartTimes) != LoopRestarts {
		t.Errorf("retained %d restart times, want %d", len(u.restartTimes), LoopRestarts)
	}
}

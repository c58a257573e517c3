package services

import (
	"log/slog"
	"testing"
	"time"

	"github.com/mesh-control/mesh/reconcile/host/internal/timing"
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

func TestBackoffIsResetAfterAStableRun(t *testing.T) {
	const restarts = 25 // would take nine hours if the delay kept doubling
	changed := make(chan struct{}, 1)
	s, err := Open(Config{State: t.TempDir(), Log: slog.New(slog.DiscardHandler), Changed: func() {
		select {
		case changed <- struct{}{}:
		default:
		}
	}})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	s.waits = &timing.Waits{FirstRestart: time.Millisecond, MaxRestart: 24 * time.Hour, StableAfter: time.Nanosecond}
	if err := s.Start("m/s", "1", "", Program{Exec: "/bin/false"}, nil); err != nil {
		t.Fatal(err)
	}
	defer s.Stop("m/s")
	for timeout := time.After(2 * time.Minute); s.Status()["m/s"].Restarts < restarts; {
		select {
		case <-changed:
		case <-timeout:
			t.Fatalf("restarts = %d, want %d", s.Status()["m/s"].Restarts, restarts)
		}
	}
}
